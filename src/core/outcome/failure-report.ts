// Formats and fingerprints errors. Errors come from user code, so every property read tolerates a throwing getter.
import { describeValue, isError } from '../base/errors.js';
import { frameFingerprint, messageFingerprint } from '../base/released-texts.js';
import { truncateToBytes } from '../base/text.js';
import { redactText, type Redact } from './redaction.js';

/** A one-line reason for a failure, and the underlying error if there is one. */
export interface Failure {
  readonly reason: string;
  readonly error?: Error | undefined;
}

export type DeadLetterCause = 'poison' | 'redeliveries-exhausted' | 'undecodable' | 'publish-refused' | 'process-died';

/** Covers real cause chains and stops cyclic ones. */
const MAX_CAUSES = 10;
/** Size limits for dead letters, spans and logs. An error message can be megabytes long. */
const MAX_ERROR_TEXT_BYTES = 2 * 1024;
const MAX_STACK_BYTES = 8 * 1024;

/**
 * Returns the function that redacts every text about `error`. A thrown value that is not an Error appears in those texts
 * cut and escaped, where no pattern would match. The function therefore describes the redacted value in its place.
 */
export function redactorFor(error: unknown, redact: Redact | undefined): (text: string) => string {
  if (redact === undefined) return (text) => text;
  let root = error;
  for (let depth = 0; depth < MAX_CAUSES && isError(root); depth++) root = causeOf(root);
  const thrown = typeof root === 'string' || typeof root === 'symbol' ? String(root) : '';
  const redacted = thrown && redactText(thrown, redact);
  if (redacted === thrown) return (text) => redactText(text, redact);
  const described = describeValue(root);
  const replacement = describeValue(redacted);
  return (text) =>
    text
      .split(described)
      .map((part) => redactText(part, redact))
      .join(replacement);
}

/** Truncates a reason or an error message. */
export function truncateErrorText(text: string): string {
  return truncateToBytes(text, MAX_ERROR_TEXT_BYTES);
}

export function truncateStack(stack: string): string {
  return truncateToBytes(stack, MAX_STACK_BYTES);
}

export function errorName(error: Error): string {
  const name = readStringOrFallback(() => error.name, 'Error');
  // `class CardDeclined extends Error {}` inherits the name "Error". The class name is more useful.
  return name === 'Error' ? readStringOrFallback(() => error.constructor.name, name) || name : name;
}

/** Node reports a refused connection as an AggregateError without a message, so its `errors` are listed. */
export function errorMessage(error: Error): string {
  const message = readStringOrFallback(() => error.message, '');
  const inner = innerErrors(error).map((member) => readStringOrFallback(() => member.message, '') || errorName(member));
  const details = [...new Set(inner)].filter((text) => !message.includes(text)).join('; ');
  return message === '' || details === '' ? message + details : `${message}: ${details}`;
}

/** The members of an `AggregateError`. */
export function innerErrors(error: Error): readonly Error[] {
  try {
    const { errors } = error as { readonly errors?: unknown };
    return Array.isArray(errors) ? errors.slice(0, MAX_CAUSES).filter(isError) : [];
  } catch {
    return [];
  }
}

/** The error's message, followed by that of its innermost cause, as in `fetch failed: connect ECONNREFUSED ...`. */
export function errorReason(error: Error): string {
  const message = errorMessage(error) || errorName(error);
  let root = '';
  let cause = causeOf(error);
  for (let depth = 0; depth < MAX_CAUSES && isError(cause); depth++) {
    root = errorMessage(cause) || root;
    cause = causeOf(cause);
  }
  return message.includes(root) ? message : `${message}: ${root}`;
}

export function errorStack(error: Error): string {
  return readStringOrFallback(() => error.stack, '');
}

/** `Name: message` of each cause, outermost first, joined by ` <- `; '' when there is none. */
export function formatCauseChain(error: Error): string {
  const chain: string[] = [];
  let cause = causeOf(error);
  while (cause !== undefined && chain.length < MAX_CAUSES) {
    const inner = isError(cause) ? cause : undefined;
    chain.push(inner === undefined ? describeValue(cause) : `${errorName(inner)}: ${errorMessage(inner)}`);
    cause = inner === undefined ? undefined : causeOf(inner);
  }
  return chain.join(' <- ');
}

/**
 * Groups dead letters by fault: error name and the topmost frame of the user's own code, without line numbers, paths
 * and ids, so that it survives deploys and hosts. Without an error it is the reason, without numbers and ids.
 */
export function failureFingerprint(failure: Failure, redact?: Redact): string {
  const { error, reason } = failure;
  const redacted = redactorFor(error, redact);
  const normalized = (text: string): string => maskNumbersAndIds(truncateErrorText(redacted(text)));
  if (error === undefined) return normalized(reason);
  const name = redacted(errorName(error));
  const frame = topUserFrame(redacted(errorStack(error)));
  return frame === undefined
    ? messageFingerprint(name, normalized(errorMessage(error)))
    : frameFingerprint(name, frame);
}

/** A stack starts with the error's message, whose lines can be megabytes long. */
const MAX_STACK_FRAME_LENGTH = 2_000;

/** Node's own files, packages, built-in functions, and the `index 0` of `async Promise.all (index 0)`. */
const LIBRARY_STACK_FRAME_PATTERN = /^node:|node_modules|^<anonymous>$|^native$|^index \d+$/;

/** `function (file)` of the first frame outside Node and node_modules; undefined when the stack shows none. */
function topUserFrame(stack: string): string | undefined {
  for (const line of stack.split('\n')) {
    if (line.length > MAX_STACK_FRAME_LENGTH) continue;
    const match = /^\s+at (?:async )?(?:(.*) \()?([^()]+?)(?::\d+)?(?::\d+)?\)?$/.exec(line);
    const file = match?.[2];
    if (file === undefined || LIBRARY_STACK_FRAME_PATTERN.test(file)) continue;
    const base = file.slice(Math.max(file.lastIndexOf('/'), file.lastIndexOf('\\')) + 1).replace(/\?.*$/, '');
    return maskNumbersAndIds(match?.[1] === undefined ? base : `${match[1]} (${base})`);
  }
  return undefined;
}

/** UUIDs, long hexadecimal ids and numbers become `#`. */
function maskNumbersAndIds(text: string): string {
  return text
    .replace(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/gi, '#')
    .replace(/\b(?=[0-9a-f]*\d)[0-9a-f]{8,}\b/gi, '#')
    .replace(/\d+/g, '#');
}

/** A getter on a user's error may throw. */
export function causeOf(error: Error): unknown {
  try {
    return error.cause;
  } catch {
    return undefined;
  }
}

function readStringOrFallback(read: () => unknown, fallback: string): string {
  try {
    const value = read();
    return typeof value === 'string' ? value : fallback;
  } catch {
    return fallback;
  }
}

/** An error as truncated log fields. */
export interface ErrorLogFields {
  readonly name: string;
  readonly message: string;
  readonly code?: string;
  readonly stack: string;
  /** `Name: message` of each cause, outermost first. */
  readonly causes?: string;
}

/** Redacts each string before it is truncated. */
export function errorLogFields(error: Error, redact?: Redact): ErrorLogFields {
  const shown = redactorFor(error, redact);
  const code = readStringOrFallback(() => (error as { readonly code?: unknown }).code ?? '', '');
  const chain = formatCauseChain(error);
  return {
    name: truncateErrorText(shown(errorName(error))),
    message: truncateErrorText(shown(errorMessage(error))),
    ...(code === '' ? {} : { code: truncateErrorText(shown(code)) }),
    stack: truncateStack(shown(errorStack(error))),
    ...(chain === '' ? {} : { causes: truncateErrorText(shown(chain)) }),
  };
}
