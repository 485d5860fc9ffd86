// The `workflow-crashes` campaign detects deliberately injected bugs.
import { beforeAll, expect, it } from 'vitest';
import { programOf, type CountedBase } from '../../campaign/workflow-crashes/generator.js';
import { MISTAKES, type Mistake } from '../../campaign/workflow-crashes/program.js';
import { countedBases, runCrash } from '../../campaign/workflow-crashes/workflow-crash.js';

let bases: readonly CountedBase[];
beforeAll(async () => {
  bases = await countedBases();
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
