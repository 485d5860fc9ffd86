// `recovery`: busy workers catch up by themselves after a brief fault.
import { hours } from '../../../src/index.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { hasCommit, withReleasedBundle } from '../../support/workflow/released-package.js';
import type { Campaign } from '../campaign.js';
import { selectCells, type Cell } from './cells.js';
import { measureCapacity, measureRecovery, type Recovery } from './measure.js';
import { ENTRY_POINTS, THIS_CHECKOUT, type Build } from './set-up.js';

const DEFAULT_SCALE = '100';

const totals = { cells: 0, prompt: 0 };
let build = THIS_CHECKOUT;
let server: PostgresServer | undefined;

export const recoveryCampaign: Campaign = {
  name: 'recovery',
  says: 'sends steady arrivals at 50% and 80% of the capacity through a brief fault; the workers catch up by themselves',
  defaultRuns: 2,
  runLimitMs: hours(12),
  choices: { filter: [], release: [], scale: [DEFAULT_SCALE, '30', '10'] },
  async setUp({ filter = '', release = '' }) {
    const cells = selectCells(filter);
    if (cells.length === 0) return 'no cell matches --filter; a name looks like flow-result/reset/80/1';
    if (release !== '') {
      if (!hasCommit(release)) return `this clone does not contain commit ${release}`;
      build = await withReleasedBundle(release, async (url) => (await import(url)) as Build, ENTRY_POINTS);
    }
    if (cells.every(({ setUp }) => setUp.kind === 'handler')) return undefined;
    const missing = postgresMissing();
    if (missing === undefined) server = await PostgresServer.start();
    return missing;
  },
  async run(seed, _minutes, { filter = '', scale = DEFAULT_SCALE }) {
    const violations: string[] = [];
    let last: Cell | undefined;
    let capacity = 0;
    for (const cell of selectCells(filter)) {
      const cellScale = Number(cell.setUp.kind === 'handler' ? DEFAULT_SCALE : scale);
      const conditions = { build, seed, scale: cellScale, postgresUrl: server?.url ?? '' };
      if (cell.setUp !== last?.setUp || cell.workers !== last.workers) {
        capacity = await measureCapacity(cell, conditions);
      }
      last = cell;
      const recovery = await measureRecovery(cell, conditions, capacity);
      console.log(`${cell.name}, seed ${seed}, capacity ${capacity.toFixed(1)}/s: ${describe(recovery)}`);
      const violation = findViolation(cell, recovery);
      if (violation !== undefined) violations.push(`${cell.name}: ${violation}`);
      totals.cells += 1;
      if (recovery.verdict === 'recovered' && recovery.seconds <= 2 * recovery.idealSeconds + 30) totals.prompt += 1;
    }
    return violations;
  },
  summary: () => `${totals.prompt} of ${totals.cells} cells recovered within twice their ideal time plus 30 s`,
  tearDown: async () => server?.stop(),
};

function describe({ verdict, seconds, idealSeconds, backlog, extraRuns, deadLetters }: Recovery): string {
  const state = verdict === 'recovered' ? verdict : `${verdict}, with ${backlog} unfinished`;
  return `${state} after ${seconds} s (ideal ${idealSeconds} s), ${extraRuns} extra runs, ${deadLetters} dead letters`;
}

function findViolation({ setUp, deadlineSeconds = Infinity }: Cell, recovery: Recovery): string | undefined {
  const { verdict, seconds, deadLetters, warnings } = recovery;
  if (setUp.rightSized !== undefined && warnings.some((line) => line.includes('lower concurrency'))) return undefined;
  if (verdict === 'collapsed') return `collapsed, and logged: ${warnings.join(' | ')}`;
  if (deadLetters > 0) return `${deadLetters} valid messages were dead-lettered`;
  return seconds > deadlineSeconds ? `did not recover within ${deadlineSeconds} s` : undefined;
}
