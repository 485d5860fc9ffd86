// A sample of the `workflow-crashes` campaign.
import { beforeAll, expect, it } from 'vitest';
import { programOf, seedsOfAllCuts, type CountedBase } from '../../campaign/workflow-crashes/generator.js';
import { countedBases, explained, runCrash } from '../../campaign/workflow-crashes/workflow-crash.js';

const RUNS = 25;
/** So that what is cut here is spread over all calls. */
const SEED_STRIDE = 131;

let bases: readonly CountedBase[];
beforeAll(async () => {
  bases = await countedBases();
});

it(
  'random workflows violate no invariant when a crash or fault is injected at a store or broker call',
  { timeout: 120_000 },
  async () => {
    const violations: string[] = [];
    for (let n = 1; n <= RUNS && violations.length === 0; n++) {
      const seed = n * SEED_STRIDE;
      const program = programOf(seed, bases);
      const run = await runCrash(program);
      for (const each of await explained(program, run.violations)) violations.push(`seed ${seed}: ${each}`);
    }

    expect(violations).toEqual([]);
  },
);

it('a run that is cancelled after its failure violates no invariant', async () => {
  expect((await runCrash(programOf(47, bases))).violations).toEqual([]);
});

it('each seed of the workflow crash tests selects a distinct combination of program, call and fault', () => {
  const programs = new Set<string>();
  const seeds = seedsOfAllCuts(bases);
  for (let seed = 2; seed <= seeds; seed += 2) programs.add(JSON.stringify(programOf(seed, bases)));

  expect(programs.size).toBe(seeds / 2);
});
