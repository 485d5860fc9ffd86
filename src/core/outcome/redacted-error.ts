// Redacts errors and failures that leave their handler, for receivers that do not know its `redact` option.
import { PulseworkError, isError } from '../base/errors.js';
import { hasErrorClass } from '../base/error-class.js';
import { subcodeOf, withSubcode } from '../base/error-subcodes.js';
import { tryRead } from '../base/try-read.js';
import {
  formatCauseChain,
  errorMessage,
  errorName,
  errorStack,
  redactorFor,
  errorLogFields,
  type Failure,
} from './failure-report.js';
import { redactText, type Redact } from './redaction.js';

/** An error with more causes and members than this is not searched. */
const MAX_LINKED_ERRORS = 32;
/** A field with more values than this is not searched. */
const MAX_FIELD_VALUES = 1_000;
const PLAIN_PROTOTYPES: readonly unknown[] = [null, Object.prototype, Array.prototype, Date.prototype];
const STANDARD_FIELDS: readonly PropertyKey[] = ['name', 'message', 'stack', 'code'];

interface ErrorField {
  readonly value: unknown;
  /** False for the standard fields, and for those of Pulsework's own errors. */
  readonly isCustom: boolean;
}

/** Returns `error` itself if its text has nothing to redact. */
export function redactedError(error: Error, redact: Redact | undefined): Error {
  return redact !== undefined && hasRedactedText(error, redact) ? copyWithRedaction(error, redact) : error;
}

function hasRedactedText(error: Error, redact: Redact): boolean {
  const redacted = redactorFor(error, redact);
  const texts = [errorMessage(error), errorStack(error), formatCauseChain(error), errorName(error)];
  return texts.some((text) => redacted(text) !== text);
}

/** Also checks the fields of the error and its causes, which a logger can print. */
export function mayHoldRedactedText(error: Error, redact: Redact): boolean {
  const mayHoldText = ({ value, isCustom }: ErrorField): boolean =>
    (isCustom || typeof value === 'string') && mayPrintRedactedText(value, redact);
  return hasRedactedText(error, redact) || (tryRead(() => fieldsOf(error)?.some(mayHoldText)) ?? true);
}

/**
 * Searches plain data only, because any other object may print anything.
 * @throws TypeError if the value cannot be written as JSON
 */
function mayPrintRedactedText(field: unknown, redact: Redact): boolean {
  const isRedacted = (text: string): boolean => redactText(text, redact) !== text;
  const values = new Set([field]);
  for (const value of values) {
    if (typeof value === 'string' && isRedacted(value)) return true;
    if (typeof value !== 'object' || value === null) continue;
    if (!PLAIN_PROTOTYPES.includes(Object.getPrototypeOf(value))) return true;
    for (const name of Reflect.ownKeys(value)) values.add(Reflect.get(value, name));
    if (values.size > MAX_FIELD_VALUES) return true;
  }
  // A pattern can also match the name of a field, or a number.
  return typeof field === 'object' && isRedacted(JSON.stringify(field));
}

/** Whether the error or one of its causes has a field such as the `detail` of an error from `pg`. */
export function hasCustomFields(error: Error): boolean {
  return tryRead(() => fieldsOf(error)?.some(({ isCustom }) => isCustom)) ?? true;
}

/** The own fields and the JSON of an error and of the errors that it links to. Undefined if there are too many errors. */
function fieldsOf(error: Error): readonly ErrorField[] | undefined {
  const fields: ErrorField[] = [];
  const errors = new Set<Error>([error]);
  for (const each of errors) {
    if (errors.size > MAX_LINKED_ERRORS) return undefined;
    const isForeign = !(each instanceof PulseworkError);
    const json = (each as { readonly toJSON?: () => unknown }).toJSON?.();
    if (json !== undefined) fields.push({ value: json, isCustom: true });
    for (const name of Reflect.ownKeys(each)) {
      const value: unknown = Reflect.get(each, name);
      const members: readonly unknown[] = name === 'errors' && Array.isArray(value) ? value : [value];
      if (members.every(isError)) for (const member of members) errors.add(member);
      else fields.push({ value, isCustom: name === 'cause' || (isForeign && !STANDARD_FIELDS.includes(name)) });
    }
  }
  return fields;
}

/** The copy has no custom properties except `code`. */
export function copyWithRedaction(error: Error, redact: Redact): Error {
  const { message, causes, ...rest } = errorLogFields(error, redact);
  const cause = causes === undefined ? {} : { cause: new Error(causes) };
  // Telemetry reports the code of a PulseworkError as the type of the failure.
  const copy = hasErrorClass(error, PulseworkError)
    ? new PulseworkError(error.code, message, cause)
    : new Error(message, cause);
  return keepSubcode(Object.assign(copy, rest), error);
}

/** The test kits recognise an error by its subcode, and receive the same copy as a logger or a plugin. */
export function keepSubcode<E extends Pick<Error, 'message'>>(copy: E, original: Error): E {
  return withSubcode(
    copy,
    tryRead(() => subcodeOf(original)),
  );
}

export function redactedReason({ reason, error }: Failure, redact: Redact | undefined): string {
  return redactorFor(error, redact)(reason);
}

export function redactedFailure(failure: Failure, redact: Redact | undefined): Failure {
  if (redact === undefined) return failure;
  const { error } = failure;
  return { reason: redactedReason(failure, redact), ...(error && { error: redactedError(error, redact) }) };
}
