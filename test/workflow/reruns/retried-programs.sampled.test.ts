// Seeds of the `retried-programs` campaign.
import { expect, test } from 'vitest';
import { play } from '../../campaign/retried-programs/play.js';
import { generateProgram } from '../../campaign/retried-programs/program.js';
import { sampleSize } from '../../support/sample.js';

test('a retry or fork is refused, or completes its order with every effect once', async () => {
  const verdicts = new Set<string>();
  for (let seed = 1; seed <= sampleSize(12, 100); seed++) {
    const { verdict, violations } = await play(generateProgram(seed));
    expect({ seed, violations }).toEqual({ seed, violations: [] });
    verdicts.add(verdict);
  }
  expect([...verdicts]).toEqual(expect.arrayContaining(['right', 'right with keepFinished', 'refused']));
});
