// Redacts an error that leaves its handler, and so can be logged without the handler's `redact` option.
import { causeChain, errorMessage, errorStack, shownError } from './failure-report.js';
import { redactText, type Redact } from './redaction.js';

/** Returns `error` itself if its text has nothing to redact. A copy has no custom properties except `code`. */
export function redactedError(error: Error, redact: Redact | undefined): Error {
  const redacted = (text: string): string => redactText(text, redact);
  const texts = [errorMessage(error), errorStack(error), causeChain(error)];
  if (texts.every((text) => redacted(text) === text)) return error;
  const { message, causes, ...rest } = shownError(error, redacted);
  return Object.assign(new Error(message, causes === undefined ? {} : { cause: new Error(causes) }), rest);
}
