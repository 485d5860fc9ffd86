// The assertions of the conformance suite: few, without a test runner, with messages that show both sides.
import { PulseworkError, describeValue, type ErrorCode } from '../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../core/message/message.js';

/** Thrown when a transport fails a conformance case. @advanced */
export class ConformanceFailure extends Error {
  override readonly name = 'ConformanceFailure';
}

/** @throws ConformanceFailure with `message` unless `condition` holds. */
export function expectTrue(condition: boolean, message: string): asserts condition {
  if (!condition) throw new ConformanceFailure(message);
}

/** Asserts deep equality of numbers, strings, bytes, arrays and objects. @param what Names the value in the error. */
export function expectEqual(actual: unknown, expected: unknown, what: string): void {
  const shown = formatValue(actual);
  const wanted = formatValue(expected);
  if (shown !== wanted) throw new ConformanceFailure(`${what}: expected ${wanted}, got ${shown}`);
}

/** Asserts that `call` rejects with a PulseworkError with this code, and returns the error. */
export async function expectRejectedWithCode(
  call: Promise<unknown>,
  code: ErrorCode,
  what: string,
): Promise<PulseworkError> {
  const result = await call.then(
    (value: unknown) => ({ value }),
    (error: unknown) => ({ error }),
  );
  if ('value' in result) throw new ConformanceFailure(`${what}: expected ${code}, but it succeeded`);
  const { error } = result;
  if (error instanceof PulseworkError && error.code === code) return error;
  const got = error instanceof PulseworkError ? `${error.code} (${error.message})` : describeValue(error);
  throw new ConformanceFailure(`${what}: expected ${code}, got ${got}`);
}

const decoder = new TextDecoder();

export function payloadText(message: ReceivedMessage): string {
  return message.payload === null ? 'null value' : decoder.decode(message.payload);
}

export function payloadTexts(messages: readonly ReceivedMessage[]): string[] {
  return messages.map(payloadText);
}

export function redeliveryCounts(messages: readonly ReceivedMessage[]): number[] {
  return messages.map(({ redeliveryCount }) => redeliveryCount);
}

export function pluck<T, K extends keyof T>(items: readonly T[], field: K): T[K][] {
  return items.map((item) => item[field]);
}

/** Formats a value with sorted keys, so that equal values produce equal strings. */
function formatValue(value: unknown): string {
  if (value instanceof Uint8Array) return `bytes [${[...value].join(' ')}]`;
  if (Array.isArray(value)) return `[${value.map(formatValue).join(', ')}]`;
  if (typeof value === 'string') return JSON.stringify(value);
  if (typeof value !== 'object' || value === null) return String(value);
  const fields = Object.entries(value as Record<string, unknown>).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}: ${formatValue(field)}`).join(', ')}}`;
}
