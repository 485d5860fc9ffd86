// The topics of the status channel and the format of their messages. Any producer can write to these topics, so a
// reader checks every field.
import { isObjectLiteral } from '../../core/base/is-object-literal.js';
import { seconds } from '../../core/base/options.js';
import { isEventType } from '../../core/handler/routing.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { ZERO_OUTCOME_COUNTS } from '../hooks/outcome-counter.js';
import type { OperatorCommand, WorkerReport } from './report-types.js';

export const STATUS_TOPIC = 'pulsework-status';
export const CONTROL_TOPIC = 'pulsework-control';
/** Never consumed. Its backlog keeps the pauses on a broker without retention. */
export const CONTROL_SUBSCRIPTION = 'pulsework-control';
export const REPORT_INTERVAL_MS: number = seconds(5);
export const MAX_MESSAGE_BYTES: number = 1_024 * 1_024;
export const MAX_PAUSE_REASON_LENGTH = 500;
/** Commands are few and small. The limit keeps large messages from piling up in a reader. */
export const CONTROL_PREFETCH = 16;
/** Workers remember ids, and repeat them in their reports. */
const MAX_COMMAND_ID_LENGTH = 200;

/** Raise it only for a change that an older reader would misread. Readers ignore unknown fields. */
const FORMAT_VERSION = 1;

type TypeGuard = (value: unknown) => boolean;

const isString: TypeGuard = (value) => typeof value === 'string';
const isBoolean: TypeGuard = (value) => typeof value === 'boolean';
const isNumber: TypeGuard = (value) => typeof value === 'number' && value >= 0 && value < 1e15;
const oneOf =
  (...allowed: readonly unknown[]): TypeGuard =>
  (value) =>
    allowed.includes(value);
const optional =
  (guard: TypeGuard): TypeGuard =>
  (value) =>
    value === undefined || guard(value);
const listOf =
  (guard: TypeGuard): TypeGuard =>
  (value) =>
    Array.isArray(value) && value.every(guard);
const anyOf =
  (...guards: readonly TypeGuard[]): TypeGuard =>
  (value) =>
    guards.some((guard) => guard(value));

function objectGuard(fields: Readonly<Record<string, TypeGuard>>): TypeGuard {
  const entries = Object.entries(fields);
  return (value) =>
    typeof value === 'object' && value !== null && entries.every(([name, guard]) => guard(Reflect.get(value, name)));
}

const HANDLER_IDENTITY_FIELDS = { handler: isString, subscription: isString, sources: optional(listOf(isString)) };
const MESSAGE_REFERENCE_FIELDS = { topic: isString, messageId: isString };
const isOutcomeCounts = objectGuard(
  Object.fromEntries(Object.keys(ZERO_OUTCOME_COUNTS).map((name) => [name, isNumber])),
);
const truncatedListGuard = (row: Readonly<Record<string, TypeGuard>>): TypeGuard =>
  objectGuard({ total: isNumber, rows: listOf(objectGuard({ ...MESSAGE_REFERENCE_FIELDS, ...row })) });

const isHandlerReport = objectGuard({
  ...HANDLER_IDENTITY_FIELDS,
  consumerName: isString,
  idempotencyScope: optional(isString),
  signals: optional(listOf(objectGuard({ workflow: isString, version: isNumber, signal: isString }))),
  subscriptionType: optional(isString),
  isBroadcast: optional(isBoolean),
  routing: optional(objectGuard({ types: listOf(isEventType), skipsUnmatched: isBoolean })),
  health: objectGuard({
    state: isString,
    reason: optional(isString),
    warning: optional(isString),
    pausedBy: listOf(isString),
    dependenciesDown: listOf(isString),
    running: isNumber,
    blocked: isNumber,
    fullKey: optional(isString),
    oldestRunMs: optional(isNumber),
    oldestWaitMs: isNumber,
  }),
  backlogs: optional(listOf(objectGuard({ ageMs: isNumber, entries: isNumber }))),
  runningEntries: isNumber,
  fullBuffer: optional(
    objectGuard({ limit: isString, keys: listOf(objectGuard({ key: isString, waiting: isNumber })) }),
  ),
  totals: isOutcomeCounts,
  lastMinute: isOutcomeCounts,
  perSecond: isOutcomeCounts,
  latency: objectGuard({ maxMs: isNumber, counts: listOf(isNumber) }),
  outputs: listOf(isString),
  finalFailure: optional(isString),
  commonFailure: optional(objectGuard({ reason: isString, count: isNumber })),
  commonFinalFailure: optional(objectGuard({ reason: isString, count: isNumber })),
  recentFailures: listOf(
    objectGuard({
      ...MESSAGE_REFERENCE_FIELDS,
      atMs: isNumber,
      key: optional(isString),
      attempt: isNumber,
      outcome: isString,
      reason: isString,
    }),
  ),
  waitingRetries: truncatedListGuard({ dueInMs: Number.isFinite, failures: isNumber }),
  blockedKeys: truncatedListGuard({ key: isString, reason: isString, waiting: isNumber, stillRunning: isBoolean }),
});

const isTableHealth = objectGuard({
  topic: isString,
  state: isString,
  keys: isNumber,
  invalidKeys: isNumber,
  bytes: isNumber,
  maxBytes: Number.isFinite,
  lagMs: isNumber,
});

const isWorkerReport = objectGuard({
  format: oneOf(FORMAT_VERSION),
  id: isString,
  host: isString,
  processId: isNumber,
  version: optional(isString),
  pulseworkVersion: isString,
  startedMs: isNumber,
  state: oneOf('running', 'draining', 'stopped'),
  controlError: optional(isString),
  handlers: listOf(isHandlerReport),
  stalls: listOf(
    objectGuard({
      kind: isString,
      subkind: optional(isString),
      reason: isString,
      subscription: optional(isString),
      durationMs: isNumber,
      workflows: optional(objectGuard({ name: isString, problem: isString, idHashes: listOf(isString) })),
    }),
  ),
  outbox: optional(
    objectGuard({
      reason: optional(isString),
      refused: isNumber,
      role: isString,
      waiting: isNumber,
      oldestMs: optional(isNumber),
    }),
  ),
  tables: optional(listOf(isTableHealth)),
  confirmations: listOf(objectGuard({ commandId: isString, unblocked: isNumber })),
});

const isCommandId: TypeGuard = (value) => typeof value === 'string' && value.length <= MAX_COMMAND_ID_LENGTH;
const COMMAND_FIELDS = { format: oneOf(FORMAT_VERSION), id: isCommandId, atMs: isNumber, ...HANDLER_IDENTITY_FIELDS };
const isSingleKeySelection = anyOf(
  objectGuard({ message: objectGuard(MESSAGE_REFERENCE_FIELDS) }),
  objectGuard({ message: oneOf(undefined), key: isString }),
);
const isAllKeysSelection = objectGuard({ message: oneOf(undefined), key: oneOf(undefined), all: oneOf(true) });
const isCommand = anyOf(
  objectGuard({ ...COMMAND_FIELDS, action: oneOf('pause'), reason: optional(isString) }),
  objectGuard({ ...COMMAND_FIELDS, action: oneOf('resume') }),
  objectGuard({ ...COMMAND_FIELDS, action: oneOf('retry-now'), messageId: optional(isString) }),
  objectGuard({ ...COMMAND_FIELDS, action: oneOf('release'), keys: anyOf(isSingleKeySelection, isAllKeysSelection) }),
  objectGuard({ ...COMMAND_FIELDS, action: oneOf('skip'), keys: isSingleKeySelection }),
);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function encodeReport(report: WorkerReport): EncodedMessage & { readonly payload: Uint8Array } {
  return encode(report.id, report);
}

/** The key keeps the commands for one handler in order on a partitioned topic. */
export function encodeCommand(command: OperatorCommand): EncodedMessage {
  return encode(command.handler, command);
}

/** Undefined if the payload is invalid or has an unknown format. */
export function decodeReport(payload: Uint8Array | null): WorkerReport | undefined {
  const report = withLaterFields(decode(payload));
  return isWorkerReport(report) ? (report as WorkerReport) : undefined;
}

/** The topic can still hold reports of releases that did not send these fields. */
function withLaterFields(report: unknown): unknown {
  if (!isObjectLiteral(report)) return report;
  const { handlers, outbox } = report;
  return {
    ...report,
    handlers: Array.isArray(handlers) ? handlers.map(withLaterHandlerFields) : handlers,
    ...(isObjectLiteral(outbox) && { outbox: { role: 'standby', waiting: 0, ...outbox } }),
  };
}

function withLaterHandlerFields(handler: unknown): unknown {
  if (!isObjectLiteral(handler)) return handler;
  const { health } = handler;
  if (!isObjectLiteral(health)) return handler;
  return { consumerName: '', runningEntries: health['running'], ...handler, health: { oldestWaitMs: 0, ...health } };
}

/** Undefined if the payload is invalid or has an unknown format. */
export function decodeCommand(payload: Uint8Array | null): OperatorCommand | undefined {
  const value = decode(payload);
  const command = isCommand(value) ? (value as OperatorCommand) : undefined;
  if (command?.action !== 'pause' || command.reason === undefined) return command;
  // A slice alone would keep the whole text in memory.
  return { ...command, reason: structuredClone(command.reason.slice(0, MAX_PAUSE_REASON_LENGTH)) };
}

function encode(key: string, body: object): EncodedMessage & { readonly payload: Uint8Array } {
  return { key, properties: {}, payload: encoder.encode(JSON.stringify({ format: FORMAT_VERSION, ...body })) };
}

function decode(payload: Uint8Array | null): unknown {
  if (payload === null || payload.length > MAX_MESSAGE_BYTES) return undefined;
  try {
    return JSON.parse(decoder.decode(payload));
  } catch {
    return undefined;
  }
}
