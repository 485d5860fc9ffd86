// The topics of the status channel and the format of their messages. Any producer can write to these topics, so a
// reader checks every field.
import { seconds } from '../../core/base/options.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { NO_OUTCOMES } from '../hooks/run-meter.js';
import type { Command, HandlerIdentity, WorkerReport } from './report-types.js';

export const STATUS_TOPIC = 'pulsework-status';
export const CONTROL_TOPIC = 'pulsework-control';
/** Never consumed. Its backlog keeps the pauses on a broker without retention. */
export const CONTROL_SUBSCRIPTION = 'pulsework-control';
export const REPORT_INTERVAL_MS: number = seconds(5);
export const MAX_MESSAGE_BYTES: number = 1_024 * 1_024;

/** Raise it only for a change that an older reader would misread. Readers ignore unknown fields. */
const FORMAT = 1;

type Guard = (value: unknown) => boolean;

const text: Guard = (value) => typeof value === 'string';
const flag: Guard = (value) => typeof value === 'boolean';
const number: Guard = (value) => typeof value === 'number' && value >= 0 && value < 1e15;
const oneOf =
  (...allowed: readonly unknown[]): Guard =>
  (value) =>
    allowed.includes(value);
const optional =
  (guard: Guard): Guard =>
  (value) =>
    value === undefined || guard(value);
const listOf =
  (guard: Guard): Guard =>
  (value) =>
    Array.isArray(value) && value.every(guard);
const anyOf =
  (...guards: readonly Guard[]): Guard =>
  (value) =>
    guards.some((guard) => guard(value));

function shape(fields: Readonly<Record<string, Guard>>): Guard {
  const entries = Object.entries(fields);
  return (value) =>
    typeof value === 'object' && value !== null && entries.every(([name, guard]) => guard(Reflect.get(value, name)));
}

const IDENTITY = { handler: text, subscription: text };
const MESSAGE = { topic: text, messageId: text };
const outcomeCounts = shape(Object.fromEntries(Object.keys(NO_OUTCOMES).map((name) => [name, number])));
const excerpt = (row: Readonly<Record<string, Guard>>): Guard =>
  shape({ total: number, rows: listOf(shape({ ...MESSAGE, ...row })) });

const isHandlerReport = shape({
  ...IDENTITY,
  health: shape({
    state: text,
    reason: optional(text),
    pausedBy: listOf(text),
    dependenciesDown: listOf(text),
    running: number,
    blocked: number,
    fullKey: optional(text),
    oldestRunMs: optional(number),
  }),
  totals: outcomeCounts,
  lastMinute: outcomeCounts,
  perSecond: outcomeCounts,
  latency: shape({ maxMs: number, counts: listOf(number) }),
  outputs: listOf(text),
  finalFailure: optional(text),
  recentFailures: listOf(
    shape({ ...MESSAGE, atMs: number, key: optional(text), attempt: number, outcome: text, reason: text }),
  ),
  waitingRetries: excerpt({ dueInMs: Number.isFinite, failures: number }),
  blockedKeys: excerpt({ key: text, reason: text, waiting: number, stillRunning: flag }),
});

const isWorkerReport = shape({
  format: oneOf(FORMAT),
  id: text,
  host: text,
  processId: number,
  version: optional(text),
  pulseworkVersion: text,
  startedMs: number,
  state: oneOf('running', 'draining', 'stopped'),
  controlError: optional(text),
  handlers: listOf(isHandlerReport),
  stalls: listOf(shape({ kind: text, reason: text, subscription: optional(text), durationMs: number })),
  outbox: optional(shape({ reason: optional(text), refused: number })),
  confirmations: listOf(shape({ commandId: text, unblocked: number })),
});

const COMMAND = { format: oneOf(FORMAT), id: text, atMs: number, ...IDENTITY };
const oneKey = anyOf(shape({ message: shape(MESSAGE) }), shape({ message: oneOf(undefined), key: text }));
const allKeys = shape({ message: oneOf(undefined), key: oneOf(undefined), all: oneOf(true) });
const isCommand = anyOf(
  shape({ ...COMMAND, action: oneOf('pause'), reason: optional(text) }),
  shape({ ...COMMAND, action: oneOf('resume') }),
  shape({ ...COMMAND, action: oneOf('release'), keys: anyOf(oneKey, allKeys) }),
  shape({ ...COMMAND, action: oneOf('skip'), keys: oneKey }),
);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function identityKey({ handler, subscription }: HandlerIdentity): string {
  return JSON.stringify([handler, subscription]);
}

export function encodeReport(report: WorkerReport): EncodedMessage & { readonly payload: Uint8Array } {
  return encode(report.id, report);
}

/** The key keeps the commands for one handler in order on a partitioned topic. */
export function encodeCommand(command: Command): EncodedMessage {
  return encode(command.handler, command);
}

/** Undefined if the payload is invalid or has an unknown format. */
export function decodeReport(payload: Uint8Array | null): WorkerReport | undefined {
  return decode(payload, isWorkerReport) as WorkerReport | undefined;
}

/** Undefined if the payload is invalid or has an unknown format. */
export function decodeCommand(payload: Uint8Array | null): Command | undefined {
  return decode(payload, isCommand) as Command | undefined;
}

function encode(key: string, body: object): EncodedMessage & { readonly payload: Uint8Array } {
  return { key, properties: {}, payload: encoder.encode(JSON.stringify({ format: FORMAT, ...body })) };
}

function decode(payload: Uint8Array | null, isValid: Guard): unknown {
  if (payload === null || payload.length > MAX_MESSAGE_BYTES) return undefined;
  try {
    const value: unknown = JSON.parse(decoder.decode(payload));
    return isValid(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
