// Recognizes a stored row that is not valid JSON. Unlike a lost connection, it concerns one workflow and is permanent.
import { hasErrorClass } from '../base/error-class.js';
import { PulseworkError } from '../base/errors.js';
import { isUnreadableData } from './workflow-codec.js';

/** The PostgreSQL store throws the parser's error, and the SQLite store wraps it. */
export function isDamagedData(error: unknown): error is Error {
  if (error instanceof PulseworkError) return error.code === 'STORE_FAILED' && isDamagedData(error.cause);
  return hasErrorClass(error, SyntaxError);
}

export function isDamagedOrUnreadable(error: unknown): error is Error {
  return isDamagedData(error) || isUnreadableData(error);
}

/** For the `catch` of a read that serves only a warning or a preview. @throws any other error, so that no warning is lost */
export function ignoreDamagedOrUnreadable(error: unknown): undefined {
  if (!isDamagedOrUnreadable(error)) throw error;
}

/** Like `ignoreDamagedOrUnreadable`, for a workflow that may also be deleted or belong to another service. */
export function ignoreOutOfReach(error: unknown): undefined {
  if (!(error instanceof PulseworkError) || error.code !== 'WORKFLOW_NOT_FOUND') ignoreDamagedOrUnreadable(error);
}
