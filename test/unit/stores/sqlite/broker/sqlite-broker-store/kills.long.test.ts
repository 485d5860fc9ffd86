// A sample of the `durable-kills` campaign: confirmed operations survive SIGKILL.
import { expect, it } from 'vitest';
import { runDurableKills } from '../../../../../campaign/durable-kills/durable-kills.js';

it('the durable embedded broker loses no confirmed message or acknowledgement after kill -9', async () => {
  const totals = { kills: 0, published: 0, acknowledged: 0 };

  expect(await runDurableKills(1, 5, totals)).toEqual([]);
  expect(totals.kills).toBe(5);
  expect(totals.published).toBeGreaterThan(10);
  expect(totals.acknowledged).toBeGreaterThan(10);
});
