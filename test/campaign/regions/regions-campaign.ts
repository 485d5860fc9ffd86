// Follows docs/guides/production/regions.md on two real clusters, which all drills share.
import { minutes } from 'pulsework';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import type { Campaign } from '../campaign.js';
import { bothRegionsDrill } from './both-regions-drill.js';
import { failoverDrill } from './failover-drill.js';
import { moveDrill } from './move-drill.js';
import { startRegions, stopRegions, type Regions } from './regions.js';
import { withSite, type DrillResult } from './site.js';

const DRILLS: Readonly<Record<string, (regions: Regions, seed: number) => Promise<DrillResult>>> = {
  failover: (regions, seed) => withSite(regions, { seed, isReplicated: true }, (site) => failoverDrill(site, seed)),
  move: (regions, seed) => withSite(regions, { seed, isReplicated: false }, moveDrill),
  'both-regions': bothRegionsDrill,
};

const totals = new Map<string, number>();
let regions: Regions | undefined;

export const regionsCampaign: Campaign = {
  name: 'regions',
  says: 'a region is lost, or the application moves to an empty cluster: each order has one row, one charge and a finished workflow',
  defaultRuns: 5,
  runLimitMs: minutes(40),
  choices: { drill: ['all', ...Object.keys(DRILLS)] },
  async setUp() {
    const missing = postgresMissing() ?? (await missingTools());
    if (missing === undefined) regions = await startRegions();
    return missing;
  },
  async run(seed, _minutes, { drill: chosen = 'all' }) {
    const violations: string[] = [];
    for (const [name, drill] of Object.entries(DRILLS)) {
      if (chosen !== 'all' && chosen !== name) continue;
      const { counts, problems } = await drill(regions!, seed);
      for (const [what, count] of Object.entries(counts)) totals.set(what, (totals.get(what) ?? 0) + count);
      violations.push(...problems.map((problem) => `${name}: ${problem}`));
    }
    return violations;
  },
  summary: () => [...totals].map(([what, count]) => `${count} ${what}`).join(', '),
  tearDown: async () => regions && stopRegions(regions),
};
