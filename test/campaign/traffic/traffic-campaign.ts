// `traffic`: compares what this checkout and a release do to healthy items, while other items are in trouble.
import { hours } from '../../../src/index.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { hasCommit, withReleasedBundle } from '../../support/workflow/released-package.js';
import type { Campaign } from '../campaign.js';
import { CELLS, cellName, type Cell } from './cells.js';
import { findRegressions } from './regressions.js';
import { THIS_CHECKOUT, type Build } from './set-ups.js';
import { measure } from './traffic-run.js';

const LONG_WAIT_SECONDS = 60;

function selectCells(filter: string): readonly Cell[] {
  return CELLS.filter((cell) => new RegExp(filter).test(cellName(cell)));
}

const totals = { cells: 0, improved: 0 };
const longWaits: string[] = [];
let released: Build;

export const trafficCampaign: Campaign = {
  name: 'traffic',
  says: 'sends steady traffic through set-ups and troubles; healthy items fare no worse than in the last release',
  defaultRuns: 2,
  runLimitMs: hours(3),
  choices: { filter: [], release: [] },
  async setUp({ filter = '', release = '' }) {
    const commit = release || LAST_RELEASE;
    if (!hasCommit(commit)) return `this clone does not contain commit ${commit}`;
    if (selectCells(filter).length === 0) return `no cell matches --filter; a name looks like ${cellName(CELLS[0]!)}`;
    const load = async (url: string): Promise<Build> => (await import(url)) as Build;
    released = await withReleasedBundle(commit, load, ['index', 'testing', 'workflow']);
    return undefined;
  },
  async run(seed, _minutes, { filter = '' }) {
    const violations: string[] = [];
    for (const cell of selectCells(filter)) {
      const name = cellName(cell);
      const before = await measure(released, cell, seed);
      const after = await measure(THIS_CHECKOUT, cell, seed);
      violations.push(...findRegressions(before, after).map((regression) => `${name}: ${regression}`));
      totals.cells += 1;
      if (findRegressions(after, before).length > 0) totals.improved += 1;
      if (after.max > LONG_WAIT_SECONDS) {
        longWaits.push(`\n  ${name}, seed ${seed}: up to ${after.max} s, and ${before.max} s in the release`);
      }
    }
    return violations;
  },
  summary: () =>
    `${totals.cells} cells, ${totals.improved} improved, ${longWaits.length} in which healthy items wait over a minute${longWaits.join('')}`,
};
