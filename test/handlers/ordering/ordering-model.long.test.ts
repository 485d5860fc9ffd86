// A sample of the `ordering-model` campaign, and its regression cases.
import { describe, expect, it } from 'vitest';
import { checkFeatureScenario } from '../../campaign/ordering-model/features/run-scenario.js';
import { programOf } from '../../campaign/ordering-model/generator.js';
import { explained, runModel } from '../../campaign/ordering-model/ordering-model.js';
import { MODES, type Program } from '../../campaign/ordering-model/program.js';
import { REGRESSIONS } from '../../campaign/ordering-model/regressions.js';

/** Each the first of ten. */
const SEEDS = [20_261_130, 20_261_140, 20_261_150, 20_261_160];

async function violationsOf(program: Program): Promise<readonly string[]> {
  return explained(program, (await runModel(program)).violations);
}

describe.each(MODES)('random failure scenarios with key ordering (ordered nack mode: %s)', (mode) => {
  it.each(SEEDS)(
    'keep each key in order and leave no message lost or stuck (ten seeds starting at %i)',
    async (first) => {
      for (let seed = first; seed < first + 10; seed++) {
        expect(await violationsOf(programOf(seed, mode)), `seed ${seed}`).toEqual([]);
      }
    },
  );
});

describe('in a scenario that once exposed a key ordering bug', () => {
  it.each(REGRESSIONS)('$title', async ({ program }) => {
    expect(await violationsOf(program)).toEqual([]);
  });
});

it.each([0, 25, 50, 75])(
  'batches, plugins and transactions behave like a sequential loop (25 seeds starting at %i)',
  async (first) => {
    for (let seed = first; seed < first + 25; seed++) expect(await checkFeatureScenario(seed)).toEqual([]);
  },
);

it.each([2_966, 4_258])('partition order survives a crash just before a commit (seed %i)', async (seed) => {
  expect(await checkFeatureScenario(seed)).toEqual([]);
});

it('a topic unload during the rerun of a batch costs no attempt', async () => {
  expect(await checkFeatureScenario(1_131)).toEqual([]);
});
