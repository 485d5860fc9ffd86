// Validates outgoing messages before they are counted, copied or written. A mistake in untyped code must not stop the
// client's other publishers.
import { ConfigurationError, describeValue } from '../base/errors.js';
import { isValidProperties, propertyProblems } from './properties.js';
import { sequenceIdProblem } from './sequence-id.js';

/** Returns an error for an invalid message or sequence id. Runs on every publish, so the valid case is fast. */
export function invalidPublishError(message: unknown, sequenceId: unknown): ConfigurationError | undefined {
  const wrongId = sequenceIdProblem(sequenceId);
  if (wrongId === undefined && isMessage(message)) return undefined;
  const problems = listMessageProblems(message);
  if (wrongId !== undefined) problems.push(wrongId);
  return new ConfigurationError(problems);
}

/** Like `invalidPublishError`, for a message without its own sequence id. */
export function invalidMessageError(message: unknown): ConfigurationError | undefined {
  return isMessage(message) ? undefined : new ConfigurationError(listMessageProblems(message));
}

type UncheckedMessageFields = Readonly<Record<string, unknown>>;

function isMessage(message: unknown): boolean {
  if (typeof message !== 'object' || message === null) return false;
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message as UncheckedMessageFields;
  return (
    (payload === null || isBytes(payload)) &&
    isKey(key) &&
    (orderingKey === undefined || isBytes(orderingKey)) &&
    isValidProperties(properties) &&
    isValidTimestamp(eventTimeMs) &&
    isValidTimestamp(deliverAtMs)
  );
}

function listMessageProblems(message: unknown): string[] {
  if (typeof message === 'object' && message !== null) return listFieldProblems(message);
  return [`a message must be an object with "payload" and "properties", got ${describeValueType(message)}`];
}

function listFieldProblems(message: object): string[] {
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message as UncheckedMessageFields;
  const problems: string[] = [];
  if (payload !== null && !isBytes(payload)) {
    problems.push(`"payload" must be bytes (Uint8Array) or null, got ${describeValueType(payload)}`);
  }
  if (!isKey(key)) problems.push(`"key" must be a string or a Uint8Array, got ${describeValue(key)}`);
  if (orderingKey !== undefined && !isBytes(orderingKey)) {
    problems.push(`"orderingKey" must be bytes (Uint8Array), got ${describeValueType(orderingKey)}`);
  }
  if (properties === undefined) problems.push('"properties" must be an object with string values, got undefined');
  problems.push(...propertyProblems(properties));
  for (const [name, value] of Object.entries({ eventTimeMs, deliverAtMs })) {
    if (!isValidTimestamp(value)) {
      problems.push(`"${name}" must be a number of milliseconds, got ${describeValue(value)}`);
    }
  }
  return problems;
}

function isBytes(value: unknown): boolean {
  return value instanceof Uint8Array;
}

function isKey(key: unknown): boolean {
  return key === undefined || typeof key === 'string' || isBytes(key);
}

/** Brokers accept any time, including before 1970 and in the far future. */
function isValidTimestamp(time: unknown): boolean {
  return time === undefined || (typeof time === 'number' && !Number.isNaN(time));
}

/** Keeps payload contents out of errors and logs. */
function describeValueType(value: unknown): string {
  return typeof value === 'string' ? 'a string' : describeValue(value);
}
