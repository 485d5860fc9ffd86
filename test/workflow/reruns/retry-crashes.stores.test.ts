// Retries, forks and updates while workers crash, on every store.
import { expect } from 'vitest';
import { runRetries } from '../../campaign/workflow-retries/workflow-retries-campaign.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

for (const seed of [1, 2, 3, 4, 5]) {
  inVirtualTime(`each step and update takes effect once (seed ${seed})`, async (fleet) => {
    const { clock, broker } = fleet;
    const inner = fleet.newStore();
    await inner.open();
    // The database outlives the workers.
    const store = storeWith(inner, { open: () => Promise.resolve(), close: () => Promise.resolve() });
    try {
      expect(await runRetries(seed, { clock, broker, store }, (ms) => fleet.advanceBy(ms))).toEqual([]);
    } finally {
      await inner.close();
    }
  });
}
