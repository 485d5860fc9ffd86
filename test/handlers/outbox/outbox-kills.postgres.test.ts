// A sample of the `outbox-kills` campaign.
import { expect } from 'vitest';
import { runOutboxKills } from '../../campaign/outbox-kills/outbox-kills.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

for (const [seed, broker] of [
  [2, 'a broker that deduplicates'],
  [3, 'one that does not'],
] as const) {
  test(`killing two relays in turn loses no message and keeps per-key commit order on ${broker}`, async ({
    postgres,
  }) => {
    const totals = { committed: 0, rolledBack: 0, kills: 0, repeats: 0 };
    expect(await runOutboxKills(seed, 2, postgres, totals)).toEqual([]);
    expect(totals.kills).toBe(2);
    expect(totals.committed).toBeGreaterThan(50);
  });
}
