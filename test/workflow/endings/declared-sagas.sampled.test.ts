// Seeds of the `declared-sagas` campaign: generated sagas with all four kinds of step, checked by a ledger outside the product.
import { expect, test } from 'vitest';
import { play } from '../../campaign/declared-sagas/play.js';
import { generateStory } from '../../campaign/declared-sagas/program.js';
import { sampleSize } from '../../support/sample.js';

/** A scope that has shipped loses a race while it fails, and a retry follows a finished step that was undone by hand. */
const RARE_SEEDS = [118, 99];

test('no order is shipped and refunded, shipped twice, or left with an effect that no stuck run names', async () => {
  const events = new Set<string>();
  for (const seed of [...RARE_SEEDS, 1, 2, 3, 4].slice(0, sampleSize(2, 6))) {
    const outcome = await play(generateStory(seed));
    expect({ seed, violations: outcome.violations }).toEqual({ seed, violations: [] });
    for (const event of outcome.events) events.add(event);
  }
  expect([...events]).toEqual(
    expect.arrayContaining(['shipped and completed', 'not shipped and cancelled', 'mark-done for unknown-effect']),
  );
});
