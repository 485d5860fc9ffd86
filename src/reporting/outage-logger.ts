// Keeps an outage from flooding the log. An outage fails every call in the same few ways, so only the first line of
// each error code is written. The repeats become debug lines and are counted in one summary per minute.
import { evictOldest } from '../core/base/bounded.js';
import type { ErrorCode } from '../core/base/errors.js';
import { minutes } from '../core/base/options.js';
import type { Clock } from '../ports/clock.js';
import type { LogLineLevel, LogFields, Logger } from '../ports/logger.js';

export const SUMMARY_INTERVAL_MS = minutes(1);
/** Retries are at most a minute apart, so a cause that stays away for longer has ended. */
const OUTAGE_END_QUIET_PERIOD_MS = minutes(2);
const MAX_SUMMARY_MESSAGE_KINDS = 100;
const OUTAGE_ERROR_CODES: readonly unknown[] = [
  'CONNECTION_LOST',
  'CALL_TIMED_OUT',
  'BROKER_ERROR',
  'CONSUMER_BUSY',
  'PRODUCER_BUSY',
  'TRANSACTIONS_UNAVAILABLE',
  'TRANSACTION_ENDED',
  'TRANSACTION_OUTCOME_UNKNOWN',
  'STORE_UNREACHABLE',
] satisfies ErrorCode[];

export class OutageLogger implements Logger {
  readonly #logger: Logger;
  readonly #clock: Clock;
  /** When each cause last occurred. */
  readonly #lastSeenMsByErrorCode: Map<string, number> = new Map();
  /** The repeats since the last summary, by kind of message, each with its latest message as an example. */
  readonly #repeatsByMessageKind: Map<string, readonly [example: string, count: number]> = new Map();
  #summaryDueMs = 0;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  isEnabled(level: LogLineLevel): boolean {
    return this.#logger.isEnabled?.(level) ?? true;
  }

  debug(message: string, fields?: LogFields): void {
    this.#logger.debug(message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#logger.info(message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#write('warn', message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#write('error', message, fields);
  }

  /** The summary is written by the first repeat after it is due, so there is no timer to close. */
  #write(level: 'warn' | 'error', message: string, fields: LogFields | undefined): void {
    const code = outageCodeOfLine(level, fields);
    if (code === undefined) return this.#logger[level](message, fields);
    const cause = `${level} ${code}`;
    const nowMs = this.#clock.elapsedMs();
    for (const [known, lastMs] of this.#lastSeenMsByErrorCode) {
      if (nowMs - lastMs >= OUTAGE_END_QUIET_PERIOD_MS) this.#lastSeenMsByErrorCode.delete(known);
    }
    if (this.#lastSeenMsByErrorCode.size === 0) {
      this.#repeatsByMessageKind.clear();
      this.#summaryDueMs = nowMs + SUMMARY_INTERVAL_MS;
    }
    const isRepeat = this.#lastSeenMsByErrorCode.has(cause);
    this.#lastSeenMsByErrorCode.set(cause, nowMs);
    if (!isRepeat) return this.#logger[level](message, fields);

    this.#logger.debug(message, fields);
    const kind = maskVariableText(message);
    this.#repeatsByMessageKind.set(kind, [message, (this.#repeatsByMessageKind.get(kind)?.[1] ?? 0) + 1]);
    evictOldest(this.#repeatsByMessageKind, MAX_SUMMARY_MESSAGE_KINDS);
    if (nowMs < this.#summaryDueMs) return;
    const reason = (fields?.['error'] as Error | undefined)?.message;
    this.#logger.warn('calls are still failing', {
      failures: Object.fromEntries(this.#repeatsByMessageKind.values()),
      reason,
    });
    this.#repeatsByMessageKind.clear();
    this.#summaryDueMs = nowMs + SUMMARY_INTERVAL_MS;
  }
}

/**
 * The cause of a line that `OutageLogger` limits. Stall warnings are already grouped by their cause, and a warning that
 * names a transaction asks the operator to check that transaction. An error is limited only if it is about a store,
 * because the others report a final result such as a dead letter.
 */
export function outageCodeOfLine(level: 'warn' | 'error', fields: LogFields | undefined): string | undefined {
  if (level === 'error' && fields?.['store'] === undefined) return undefined;
  return (fields?.['stallId'] ?? fields?.['transaction']) === undefined ? outageCodeOf(fields?.['error']) : undefined;
}

/** The error's code, if an outage causes such errors. Also reads the plain object that redaction returns. */
export function outageCodeOf(error: unknown): string | undefined {
  try {
    const code = (error as { readonly code?: unknown } | undefined)?.code;
    return OUTAGE_ERROR_CODES.includes(code) ? String(code) : undefined;
  } catch {
    // An error from user code can have getters that throw.
    return undefined;
  }
}

/** Replaces topics, addresses, quoted names and numbers, so that texts about the same event compare equal. */
export function maskVariableText(text: string): string {
  return text.replace(/\S+:\/\/\S+|"[^"]*"|[\w.-]*\d[\w.:-]*/g, '#');
}
