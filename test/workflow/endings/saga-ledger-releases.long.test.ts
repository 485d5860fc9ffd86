// Seeds of the `saga-ledger` campaign beside the real release 1.9.0.
import { beforeEach, expect, test } from 'vitest';
import { generateStory } from '../../campaign/saga-ledger/generate.js';
import { LEAKING_RELEASE, playThrough } from '../../campaign/saga-ledger/rollouts.js';
import { skipWithoutCommit } from '../../support/git-history.js';

beforeEach((context) => skipWithoutCommit(context, LEAKING_RELEASE));

test('the ledger finds the leaks of release 1.9.0', async () => {
  const { verdicts } = await playThrough(generateStory(3), 'old');

  expect(verdicts).toContain('leaked');
});

test.for([
  { rollout: 'upgrade', seed: 2 },
  { rollout: 'mixed', seed: 3 },
  { rollout: 'rollback', seed: 4 },
] as const)('sagas leak only what release 1.9.0 leaks: $rollout', async ({ rollout, seed }) => {
  const { violations } = await playThrough(generateStory(seed), rollout);

  expect(violations).toEqual([]);
});
