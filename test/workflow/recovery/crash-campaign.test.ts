// A sample of the `workflow-crashes` campaign, and proof that it detects deliberately injected bugs.
import { beforeAll, expect, it } from 'vitest';
import { programOf, seedsOfAllCuts, type CountedBase } from '../../campaign/workflow-crashes/generator.js';
import { MISTAKES, type Mistake } from '../../campaign/workflow-crashes/program.js';
import { countedBases, explained, runCrash } from '../../campaign/workflow-crashes/workflow-crash.js';

const RUNS = 25;
/** So that what is cut here is spread over all calls. */
const SEED_STRIDE = 131;

let bases: readonly CountedBase[];
beforeAll(async () => {
  bases = await countedBases();
}, 120_000);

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

it('each seed of the workflow crash tests selects a distinct combination of program, call and fault', () => {
  const programs = new Set<string>();
  const seeds = seedsOfAllCuts(bases);
  for (let seed = 2; seed <= seeds; seed += 2) programs.add(JSON.stringify(programOf(seed, bases)));

  expect(programs.size).toBe(seeds / 2);
});

const SAYS: Readonly<Record<Mistake, RegExp>> = {
  'forgets-results': /ran again after its result had been recorded|is blocked/,
  'accepts-any-epoch': /was taken under epoch/,
  'swaps-compensations': /has undone release A, refund A; right: refund A|has undone refund A, release A; right/,
  'skips-a-compensation': /has undone (release A)?; right: (release A, )?refund A/,
  'wakes-nobody': /has not ended/,
  'acts-outside-steps': /was done outside of any step/,
  'answers-wrongly': /the result of fulfil-order A is/,
  'renames-messages': /the messages of receipts are/,
};

it.each(MISTAKES)(
  'the workflow crash tests report a violation for the deliberately injected bug %s',
  async (mistake) => {
    const found: string[] = [];
    for (let seed = 1; seed < 200 && !SAYS[mistake].test(found.join('\n')); seed++) {
      const { violations } = await runCrash(programOf(seed, bases), mistake);
      found.push(...violations);
    }

    expect(found.join('\n')).toMatch(SAYS[mistake]);
  },
);
