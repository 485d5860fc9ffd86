// Passes one audit record per settlement to a user-supplied writer. A slow or failing writer never delays messages;
// records are dropped instead, and the loss is logged.
import { throwIfObservable } from '../core/handler/discarded-observable.js';
import type { DeadLetterCause } from '../core/outcome/failure-report.js';
import { toError } from '../core/base/errors.js';
import { formatMessageId } from '../core/message/message-id.js';
import { assertValidOptions, option, type OptionTable } from '../core/base/option-table.js';
import { seconds } from '../core/base/options.js';
import type { OutcomeKind } from '../core/outcome/outcome.js';
import { redactedReason } from '../core/outcome/redacted-error.js';
import { checkRedact, type Redact } from '../core/outcome/redaction.js';
import type { RedeliveryStrategy, Settlement } from '../core/outcome/settlement.js';
import type { Plugin } from '../ports/plugin.js';
import type { RuntimeControl } from '../ports/runtime-view.js';
import type { SettlementReport } from '../ports/telemetry.js';
import type { Timer } from '../ports/clock.js';

/** A JSON-safe record of one settlement. Keys and properties are omitted because they contain user data. */
export interface AuditRecord {
  /** When it was settled, epoch milliseconds. */
  readonly settledMs: number;
  readonly handler: string;
  readonly subscription: string;
  /** Full name, without a partition. */
  readonly topic: string;
  /** The id of the original message, as `ledger:entry:partition[:batch]`. A retry topic or a redrive does not change it. */
  readonly messageId: string;
  readonly attempt: number;
  readonly outcome: OutcomeKind;
  readonly settlement: Settlement['kind'];
  readonly strategy: RedeliveryStrategy | undefined;
  /** Milliseconds until the retry, if any. */
  readonly delayMs: number | undefined;
  readonly cause: DeadLetterCause | undefined;
  /** The outcome's reason, redacted. */
  readonly reason: string | undefined;
  /** From the start of the run to the end of its settlement, milliseconds. */
  readonly durationMs: number;
}

export interface AuditLogOptions {
  /** Writes one record. Calls never overlap. If it throws, the error is logged and the record is dropped. */
  readonly write: (record: AuditRecord) => void | Promise<void>;
  /** Maximum queued records. Further records are dropped, and the loss is logged and counted. @default 10,000 */
  readonly maxQueued?: number | undefined;
  /**
   * Milliseconds to wait for queued records on close, capped by the runtime's plugin timeout. Remaining records are
   * dropped, and the loss is logged and counted.
   * @default 5 s
   */
  readonly flushMs?: number | undefined;
  /** Keeps secrets out of `reason`. @default nothing is redacted */
  readonly redact?: Redact | undefined;
}

export interface AuditCounts {
  readonly written: number;
  /** `write` threw, rejected or returned an Observable. */
  readonly failed: number;
  /** Records dropped by a full queue or the flush timeout. Includes an unfinished write, whose result is unknown. */
  readonly lost: number;
  /** Records queued or being written. */
  readonly queued: number;
}

export interface AuditLog extends Plugin {
  /** Totals since the plugin was created. */
  readonly counts: AuditCounts;
}

/** A few megabytes, enough to absorb a writer outage without endangering the process. */
const DEFAULT_MAX_QUEUED = 10_000;
/** Less than the 30 s that a runtime gives its plugins for closing, all together. */
const DEFAULT_FLUSH_TIMEOUT_MS = seconds(5);
/** Limits log output, because failures can occur by the thousand. */
const FAILURE_LOG_INTERVAL_MS = seconds(10);

const AUDIT_LOG_OPTIONS = {
  write: option.function({ required: 'a function that takes a record' }),
  maxQueued: option.positiveInteger(),
  flushMs: option.durationMs(),
  redact: option.custom((check, _, value) => checkRedact(value, check)),
} satisfies OptionTable<AuditLogOptions>;

/**
 * Creates a plugin that writes an audit record for each settled delivery.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const plugins = [auditLog({ write: (record) => console.log(JSON.stringify(record)) })];
 */
export function auditLog(options: AuditLogOptions): AuditLog {
  assertValidOptions('auditLog', AUDIT_LOG_OPTIONS, options, '{ write: (record) => ... }');
  return new QueuedAuditLog(options);
}

class QueuedAuditLog implements AuditLog {
  readonly name = 'audit-log';
  readonly #write: AuditLogOptions['write'];
  readonly #maxQueued: number;
  readonly #flushTimeoutMs: number;
  readonly #redact: Redact | undefined;
  readonly #writeFailureCounter = new FailureCounter('audit records could not be written');
  readonly #droppedRecordCounter = new FailureCounter(
    'audit records were dropped because the writer is too slow; speed it up or raise maxQueued',
  );
  #queue: AuditRecord[] = [];
  /** Index of the next record. Avoids the cost of `shift()`. */
  #queueHeadIndex = 0;
  #isWriting = false;
  /** The record being written. */
  #recordInFlight: AuditRecord | undefined;
  #writtenCount = 0;
  #runtime: RuntimeControl | undefined;
  #onEmpty: (() => void) | undefined;

  constructor({ write, maxQueued, flushMs, redact }: AuditLogOptions) {
    this.#write = write;
    this.#maxQueued = maxQueued ?? DEFAULT_MAX_QUEUED;
    this.#flushTimeoutMs = flushMs ?? DEFAULT_FLUSH_TIMEOUT_MS;
    this.#redact = redact;
  }

  get counts(): AuditCounts {
    const failed = this.#writeFailureCounter.count;
    const lost = this.#droppedRecordCounter.count;
    return { written: this.#writtenCount, failed, lost, queued: this.#unwrittenCount };
  }

  get #queuedCount(): number {
    return this.#queue.length - this.#queueHeadIndex;
  }

  get #unwrittenCount(): number {
    return this.#queuedCount + (this.#recordInFlight === undefined ? 0 : 1);
  }

  onStart(runtime: RuntimeControl): void {
    this.#runtime = runtime;
  }

  onSettled(report: SettlementReport): void {
    const runtime = this.#runtime;
    if (runtime === undefined) return;
    if (this.#queuedCount >= this.#maxQueued) {
      this.#droppedRecordCounter.add(1, runtime);
      return;
    }
    this.#queue.push(this.#toAuditRecord(report, runtime.clock.now()));
    if (!this.#isWriting) void this.#writeQueued(runtime);
  }

  async onClose(signal?: AbortSignal): Promise<void> {
    const runtime = this.#runtime;
    if (runtime === undefined) return;
    this.#runtime = undefined;
    if (this.#isWriting) await this.#waitForFlush(runtime, signal);
    this.#droppedRecordCounter.add(this.#unwrittenCount, runtime);
    this.#removeFromQueueHead(this.#queuedCount);
    this.#recordInFlight = undefined;
    this.#writeFailureCounter.flushLog(runtime);
    this.#droppedRecordCounter.flushLog(runtime);
  }

  /** Empties the queue, synchronously if `write` is synchronous. Never rejects. */
  async #writeQueued(runtime: RuntimeControl): Promise<void> {
    this.#isWriting = true;
    for (
      let record = this.#queue[this.#queueHeadIndex];
      record !== undefined;
      record = this.#queue[this.#queueHeadIndex]
    ) {
      this.#removeFromQueueHead(1);
      this.#recordInFlight = record;
      try {
        // An untyped writer may return anything. Only objects need awaiting.
        const writing: unknown = this.#write(record);
        if (typeof writing === 'object' && writing !== null) {
          throwIfObservable(await Promise.resolve(writing));
        }
        if (this.#clearIfStillInFlight(record)) this.#writtenCount += 1;
      } catch (error) {
        if (this.#clearIfStillInFlight(record)) this.#writeFailureCounter.add(1, runtime, toError(error));
      }
    }
    this.#isWriting = false;
    this.#onEmpty?.();
  }

  /** False when closing has counted it as lost. */
  #clearIfStillInFlight(record: AuditRecord): boolean {
    if (this.#recordInFlight !== record) return false;
    this.#recordInFlight = undefined;
    return true;
  }

  #removeFromQueueHead(count: number): void {
    this.#queueHeadIndex += count;
    if (this.#queueHeadIndex < this.#queue.length / 2) return;
    this.#queue = this.#queue.slice(this.#queueHeadIndex);
    this.#queueHeadIndex = 0;
  }

  /** Resolves when everything is written, or closing can wait no longer. */
  #waitForFlush({ clock }: RuntimeControl, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal?.removeEventListener('abort', end);
        resolve();
      };
      const timer = clock.setTimer(this.#flushTimeoutMs, end);
      signal?.addEventListener('abort', end);
      this.#onEmpty = end;
    });
  }

  /** One literal: spreading one object into another costs 50 times as much. */
  #toAuditRecord(report: SettlementReport, settledMs: number): AuditRecord {
    return {
      settledMs,
      handler: report.handler,
      subscription: report.subscription,
      topic: report.topic,
      messageId: report.originId ?? formatMessageId(report.id),
      attempt: report.attempt,
      outcome: report.outcome,
      settlement: report.settlement,
      strategy: report.strategy,
      delayMs: report.delayMs,
      cause: report.cause,
      reason: report.failure === undefined ? undefined : redactedReason(report.failure, this.#redact),
      durationMs: report.durationMs,
    };
  }
}

/** Counts failures and logs them at a limited rate. */
class FailureCounter {
  readonly #logMessage: string;
  #count = 0;
  #countSinceLastLog = 0;
  #lastLoggedMs = -Infinity;
  #lastError: Error | undefined;
  #pendingLog: Timer | undefined;

  constructor(logMessage: string) {
    this.#logMessage = logMessage;
  }

  get count(): number {
    return this.#count;
  }

  add(count: number, runtime: RuntimeControl, error?: Error): void {
    this.#count += count;
    this.#countSinceLastLog += count;
    this.#lastError = error;
    const waitMs = this.#lastLoggedMs + FAILURE_LOG_INTERVAL_MS - runtime.clock.now();
    if (waitMs <= 0) this.flushLog(runtime);
    else this.#pendingLog ??= runtime.clock.setTimer(waitMs, () => this.flushLog(runtime));
  }

  /** Logs the failures since the last line. */
  flushLog({ clock, logger }: RuntimeControl): void {
    this.#pendingLog?.cancel();
    this.#pendingLog = undefined;
    if (this.#countSinceLastLog === 0) return;
    logger.error(this.#logMessage, {
      plugin: 'audit-log',
      records: this.#countSinceLastLog,
      inAll: this.#count,
      error: this.#lastError,
    });
    this.#countSinceLastLog = 0;
    this.#lastLoggedMs = clock.now();
  }
}
