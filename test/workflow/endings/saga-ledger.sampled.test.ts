// Seeds of the `saga-ledger` campaign: generated sagas without safety options, checked by a ledger outside the product.
import { expect, test } from 'vitest';
import { generateStory } from '../../campaign/saga-ledger/generate.js';
import { playThrough } from '../../campaign/saga-ledger/rollouts.js';
import { sampleSize } from '../../support/sample.js';

test('each effect of a saga is kept, undone once or left to a stuck run, and truthful answers settle it', async () => {
  const verdicts = new Set<string>();
  for (let seed = 1; seed <= sampleSize(1, 6); seed++) {
    const outcome = await playThrough(generateStory(seed), 'current');
    expect({ seed, violations: outcome.violations }).toEqual({ seed, violations: [] });
    for (const verdict of outcome.verdicts) verdicts.add(verdict);
  }
  expect([...verdicts].toSorted()).toEqual(['kept', 'left to a stuck run', 'undone']);
});
