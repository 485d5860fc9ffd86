// Sequence id validation, shared by all publishers.
import { PulseworkError, describeValue } from '../base/errors.js';

/** Returns undefined for a valid id. Runs on every publish, so the valid case does not allocate. */
export function sequenceIdProblem(sequenceId: unknown): string | undefined {
  if (Number.isSafeInteger(sequenceId) && (sequenceId as number) >= 0) return undefined;
  return `sequence id must be a non-negative integer, got ${describeValue(sequenceId)}`;
}

/** @throws PulseworkError CONFIGURATION_INVALID */
export function checkSequenceId(sequenceId: unknown): void {
  const problem = sequenceIdProblem(sequenceId);
  if (problem !== undefined) throw new PulseworkError('CONFIGURATION_INVALID', problem);
}
