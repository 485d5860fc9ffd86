// A sample of the `crash` campaign, which fails a random broker or store call. No message may be lost, acknowledged
// without being handled, or left in the backlog.
import { describe, expect, it } from 'vitest';
import { type Cut } from '../../../src/testing.js';
import { FAULTS } from '../../../src/testing/faults/faulty-transport.js';
import {
  KINDS,
  crashProgram,
  randomCut,
  runCrashProgram,
  type CrashProgram,
} from '../../campaign/crash/crash-program.js';
import { callsToFail } from '../../support/sample.js';

const NO_CUT: Cut = { at: 0, fault: 'throws' };
const RUNS = 16;

describe('randomly generated handler workloads', () => {
  it.each([0, 1, 2, 3])(
    'lose no messages when a random broker or store call fails, part %i',
    { timeout: 120_000 },
    async (quarter) => {
      for (let seed = 1 + quarter; seed <= RUNS; seed += 4) {
        const program = crashProgram(seed);
        const whole = await runCrashProgram(program, NO_CUT);
        expect(whole.violations, `seed ${seed} without a cut`).toEqual([]);
        const cut = randomCut(seed, whole.calls);
        const { violations } = await runCrashProgram(program, cut);
        expect(violations, `seed ${seed}, ${cut.fault} at call ${cut.at}`).toEqual([]);
      }
    },
  );
});

it('the runtime recovers when the process crashes during a graceful shutdown', async () => {
  // The batch that the drain hurried is acknowledged in it: there the process ends.
  const program = { ...crashProgram(7_006_474), drainAfterMs: 5_094 };
  const { violations } = await runCrashProgram(program, { at: 3, fault: 'process-gone' });
  expect(violations).toEqual([]);
});

/** One message of each kind with everything on that writes to stores. */
const EVERYTHING: CrashProgram = {
  seed: 0,
  jobs: [...Object.keys(KINDS), 'wrong'].map((kind) => ({ id: `${kind}-0`, kind })),
  batched: false,
  takesMany: false,
  options: { type: 'shared', retryTopic: true },
  recordsAttempts: true,
  isIdempotent: true,
  drainAfterMs: undefined,
};

describe.each([false, true])('a worker with attempt and idempotency stores (batch handler: %s)', (takesMany) => {
  const program = { ...EVERYTHING, takesMany };

  it.each(FAULTS)(
    "loses no messages, whatever the handler's outcome, when any one broker or store call has the injected fault %s",
    { timeout: 120_000 },
    async (fault) => {
      const { calls, violations } = await runCrashProgram(program, NO_CUT);
      expect(violations).toEqual([]);
      expect(calls).toBeGreaterThan(40);
      for (const at of callsToFail(fault, 1, calls)) {
        const cut = await runCrashProgram(program, { at, fault });
        expect(cut.violations, `call ${at}`).toEqual([]);
      }
    },
  );
});
