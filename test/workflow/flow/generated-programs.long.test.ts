// A sample of the `workflow-programs` campaign.
import { expect, it } from 'vitest';
import { workflowProgramsCampaign } from '../../campaign/workflow-programs/workflow-programs-campaign.js';

it(
  'random workflows behave the same under replay as in an in-memory reference implementation',
  { timeout: 300_000 },
  async () => {
    for (let seed = 1; seed <= 25; seed++) {
      expect(await workflowProgramsCampaign.run(seed, 0, { check: 'reference' }), `seed ${seed}`).toEqual([]);
    }
  },
);

it('a query matches the reference while continueAsNew waits for a step', async () => {
  expect(await workflowProgramsCampaign.run(947, 0, { check: 'reference' })).toEqual([]);
});

it('random sagas violate no invariant when they complete, fail or are cancelled', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 25; seed++) {
    expect(await workflowProgramsCampaign.run(seed, 0, { check: 'invariants' }), `seed ${seed}`).toEqual([]);
  }
});

it(
  'deploys and retries do not change the results that a random workflow has already seen',
  { timeout: 300_000 },
  async () => {
    // In seed 153, a bug blocks the first turn until the input's date has passed.
    for (let seed = 141; seed <= 160; seed++) {
      expect(await workflowProgramsCampaign.run(seed, 0, { check: 'changes' }), `seed ${seed}`).toEqual([]);
    }
  },
);

it('random programs that catch every error end with their grace periods', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 40; seed++) {
    expect(await workflowProgramsCampaign.run(seed, 0, { check: 'deadlines' }), `seed ${seed}`).toEqual([]);
  }
});

it('pauses, outages and restarts change no answer of flow.patched', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 20; seed++) {
    expect(await workflowProgramsCampaign.run(seed, 0, { check: 'patches' }), `seed ${seed}`).toEqual([]);
  }
});
