// Derives error types and messages for telemetry. Tolerates user errors with throwing getters.
import type { Exception } from '@opentelemetry/api';
import { PulseworkError } from '../core/base/errors.js';
import { truncateErrorText, errorName, redactorFor, errorLogFields } from '../core/outcome/failure-report.js';
import type { Redact } from '../core/outcome/redaction.js';
import { truncateToBytes } from '../core/base/text.js';
import type { SettlementReport } from '../ports/telemetry.js';

/** Keeps dynamically generated class names from bloating the backend's index. */
const MAX_ERROR_TYPE_BYTES = 100;

/**
 * Returns a run's `error.type`, if any. Outcomes with an Error and permanent failures count as errors. A retry with a
 * string reason does not, nor does a deferral, even if `onError` derived it from an error.
 */
export function errorTypeOfSettlement(
  report: Pick<SettlementReport, 'outcome' | 'cause' | 'failure'>,
): string | undefined {
  const { outcome, cause, failure } = report;
  if (outcome === 'success' || outcome === 'skip' || outcome === 'defer') return undefined;
  if (failure?.error !== undefined) return errorCodeOrName(failure.error);
  return cause ?? (outcome === 'fatal' ? outcome : undefined);
}

/** The code of a PulseworkError, otherwise the class name. */
export function errorCodeOrName(error: Error): string {
  try {
    if (error instanceof PulseworkError) return error.code;
  } catch {
    // `instanceof` can throw for a proxy.
  }
  return truncateToBytes(errorName(error), MAX_ERROR_TYPE_BYTES);
}

/** @param error the error that the text describes, if any. */
export function redactAndTruncate(text: string, redact: Redact | undefined, error?: Error): string {
  return truncateErrorText(redactorFor(error, redact)(text));
}

/** A plain object in place of the error. */
export function toSpanException(error: Error, redact: Redact | undefined): Exception {
  const { message, stack } = errorLogFields(error, redact);
  return { name: errorCodeOrName(error), message, stack };
}
