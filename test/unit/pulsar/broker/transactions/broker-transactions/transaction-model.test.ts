// A sample of the `transactions` campaign, and its regression cases.
import { describe, expect, it } from 'vitest';
import { programOf } from '../../../../../campaign/transactions/generator.js';
import type { Program } from '../../../../../campaign/transactions/program.js';
import { REGRESSIONS } from '../../../../../campaign/transactions/regressions.js';
import { explained, runModel } from '../../../../../campaign/transactions/transaction-model.js';

/** Each the first of ten. */
const SEEDS = [20_261_100, 20_261_110, 20_261_120, 20_261_130];

async function violationsOf(program: Program): Promise<readonly string[]> {
  return explained(program, (await runModel(program)).violations);
}

it.each(SEEDS)(
  'transactions are atomic, durable and isolated and leave no metadata behind, for ten seeds from %i',
  async (first) => {
    for (let seed = first; seed < first + 10; seed++) {
      expect(await violationsOf(programOf(seed)), `seed ${seed}`).toEqual([]);
    }
  },
);

describe('in a replayed transaction scenario that once exposed a bug', () => {
  it.each(REGRESSIONS)('$title', async ({ program }) => {
    expect(await violationsOf(program)).toEqual([]);
  });
});
