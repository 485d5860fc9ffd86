// Redacts errors and failures that leave their handler, for receivers that do not know its `redact` option.
import { PulseworkError } from '../base/errors.js';
import { hasErrorClass } from '../base/error-class.js';
import {
  formatCauseChain,
  errorMessage,
  errorName,
  errorStack,
  redactorFor,
  errorLogFields,
  type Failure,
} from './failure-report.js';
import type { Redact } from './redaction.js';

/** Returns `error` itself if its text has nothing to redact. A copy has no custom properties except `code`. */
export function redactedError(error: Error, redact: Redact | undefined): Error {
  if (redact === undefined) return error;
  const redacted = redactorFor(error, redact);
  const texts = [errorMessage(error), errorStack(error), formatCauseChain(error), errorName(error)];
  if (texts.every((text) => redacted(text) === text)) return error;
  const { message, causes, ...rest } = errorLogFields(error, redact);
  const cause = causes === undefined ? {} : { cause: new Error(causes) };
  // Telemetry reports the code of a PulseworkError as the type of the failure.
  const copy = hasErrorClass(error, PulseworkError)
    ? new PulseworkError(error.code, message, cause)
    : new Error(message, cause);
  return Object.assign(copy, rest);
}

export function redactedReason({ reason, error }: Failure, redact: Redact | undefined): string {
  return redactorFor(error, redact)(reason);
}

export function redactedFailure(failure: Failure, redact: Redact | undefined): Failure {
  if (redact === undefined) return failure;
  const { error } = failure;
  return { reason: redactedReason(failure, redact), ...(error && { error: redactedError(error, redact) }) };
}
