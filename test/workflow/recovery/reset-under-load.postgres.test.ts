// One cell of the `recovery` campaign.
import { expect } from 'vitest';
import { selectCells } from '../../campaign/recovery/cells.js';
import { measureRecovery } from '../../campaign/recovery/measure.js';
import { THIS_CHECKOUT } from '../../campaign/recovery/set-up.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

/** About what the campaign measures, in workflows per virtual second. */
const CAPACITY = 8;

test('a worker at half its capacity keeps up after a reset connection', async ({ postgres }) => {
  const [cell] = selectCells('^flow-result/reset/50/1$');
  const conditions = { build: THIS_CHECKOUT, scale: 100, seed: 1, postgresUrl: postgres.url };

  const recovery = await measureRecovery(cell!, conditions, CAPACITY);

  expect(recovery).toMatchObject({ verdict: 'recovered', extraRuns: 0, deadLetters: 0 });
  expect(recovery.seconds).toBeLessThanOrEqual(10);
});
