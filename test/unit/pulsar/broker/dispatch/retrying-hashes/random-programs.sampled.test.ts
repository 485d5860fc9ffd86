// Checks random Key_Shared operations, with colliding keys and batches, against a list of the failed entries.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { sampleSize } from '../../../../../support/sample.js';
import { RetryingProgram, type ProgramOptions, type Step, type StepKind } from './retrying-program.js';

const KINDS: readonly StepKind[] = [
  ...(['publish', 'publish', 'publish', 'publish', 'batch', 'acknowledge', 'acknowledge', 'acknowledge'] as const),
  ...(['fail', 'fail', 'failAndReturn', 'failAndReturn', 'return', 'redeliver', 'redeliver', 'flow', 'flow'] as const),
  ...(['nameAny', 'flow', 'join', 'join', 'leave'] as const),
];
const RARE: readonly StepKind[] = ['expire', 'unload'];

const program = fc.array(
  fc.record({
    kind: fc.oneof(
      { weight: 40, arbitrary: fc.constantFrom(...KINDS) },
      { weight: 1, arbitrary: fc.constantFrom(...RARE) },
    ),
    pick: fc.nat(200),
  }),
  { minLength: 30, maxLength: 120, size: 'max' },
);

async function ran(steps: readonly Step[], options: ProgramOptions): Promise<RetryingProgram> {
  const run = new RetryingProgram(options);
  await run.run(steps);
  return run;
}

describe('ordered nacks under random sequences of broker operations', () => {
  it.each<[string, ProgramOptions]>([
    ['with default limits', {}],
    ['with a limit of two nacked entries', { keySharedMaxRetryingPositions: 2 }],
    ['with low unacked and look-ahead limits', { maxUnackedPerConsumer: 6, keySharedLookAheadPerSubscription: 5 }],
  ])(
    'K-20: no message overtakes an unacknowledged nacked message of its hash, and the backlog empties %s',
    async (_what, options) => {
      await fc.assert(
        fc.property(program, async (steps) => {
          expect((await ran(steps, options)).violations).toEqual([]);
        }),
        { numRuns: sampleSize(15, 60), seed: 493 },
      );
    },
  );

  it('K-31: with keySharedNegativeAckOrdering off, dispatch is the same as without ordered nacks', async () => {
    let differences = 0;
    await fc.assert(
      fc.property(program, async (steps) => {
        const off = await ran(steps, { keySharedNegativeAckOrdering: false });
        const unnamed = await ran(steps, { namesFailed: false });
        expect([off.trace, off.violations]).toEqual([unnamed.trace, unnamed.violations]);
        if ((await ran(steps, {})).trace.join() !== off.trace.join()) differences += 1;
      }),
      { numRuns: 30, seed: 494 },
    );
    // With the switch on the same programs go otherwise: the comparison is one of something.
    expect(differences).toBeGreaterThan(10);
  });
});
