// Lets `npm test` run a sample of a long test. The integration tests run each `NAME.sampled.test.ts` again, in full.
import { type Fault } from '../../src/testing.js';
import { FAULTS } from '../../src/testing/faults/faulty-transport.js';

export const IS_FULL = process.env['PULSEWORK_FULL_SAMPLES'] === '1';

/** The number of runs, seeds or messages to use. */
export function sampleSize(quick: number, full: number): number {
  return IS_FULL ? full : quick;
}

/** The calls from `first` to `last` that get `fault`. In a sample the faults take turns, so each call still fails once. */
export function callsToFail(fault: Fault, first: number, last: number): number[] {
  const calls = Array.from({ length: last - first + 1 }, (_, index) => first + index);
  return IS_FULL ? calls : calls.filter((call) => FAULTS[call % FAULTS.length] === fault);
}
