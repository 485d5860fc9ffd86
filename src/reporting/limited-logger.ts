// Limits repeated log lines: writes the first few of each kind per window, then logs how many were suppressed.
import { evictOldest } from '../core/base/bounded.js';
import { PulseworkError, isError } from '../core/base/errors.js';
import { errorName } from '../core/outcome/failure-report.js';
import { seconds } from '../core/base/options.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { LogLineLevel, LogFields, Logger } from '../ports/logger.js';
import { outageCodeOfLine } from './outage-logger.js';

const DEFAULT_WINDOW_MS = seconds(10);
/** Bounds memory if error names are generated dynamically. The oldest kind is evicted. */
const MAX_TRACKED_MESSAGE_KINDS = 1_000;

export interface LimitedLoggerOptions {
  readonly logger: Logger;
  readonly clock: Clock;
  /** Lines of one kind that are written in one window. */
  readonly maxRepeats: number;
  /** In milliseconds. @default 10 seconds */
  readonly windowMs?: number | undefined;
  /** Groups messages that contain variable parts. @default the message */
  readonly kindOf?: ((message: string) => string) | undefined;
  /** Extra fields for the summary line. */
  readonly fields?: LogFields | undefined;
}

/** Lines of one kind since `startMs`. */
interface RepeatWindow {
  readonly startMs: number;
  /** The first line, which stands for the others in the summary. */
  readonly firstLine: string;
  writtenCount: number;
  notWritten: number;
  summaryTimer: Timer | undefined;
}

export class LimitedLogger implements Logger {
  readonly #options: LimitedLoggerOptions;
  readonly #windowMs: number;
  readonly #windowsByKind = new Map<string, RepeatWindow>();
  #closed = false;

  constructor(options: LimitedLoggerOptions) {
    this.#options = options;
    this.#windowMs = options.windowMs ?? DEFAULT_WINDOW_MS;
  }

  isEnabled(level: LogLineLevel): boolean {
    return this.#options.logger.isEnabled?.(level) ?? true;
  }

  /** Debug lines are never suppressed. */
  debug(message: string, fields?: LogFields): void {
    this.#options.logger.debug(message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#write('info', message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#write('warn', message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#write('error', message, fields);
  }

  /** Logs pending summaries and cancels timers. Later lines are not limited. */
  close(): void {
    this.#closed = true;
    for (const kind of this.#windowsByKind.keys()) this.#endWindow(kind);
  }

  #write(level: LogLineLevel, message: string, fields?: LogFields): void {
    // The `OutageLogger` behind this one limits these lines, across all handlers.
    if ((level === 'warn' || level === 'error') && outageCodeOfLine(level, fields) !== undefined) {
      return this.#options.logger[level](message, fields);
    }
    if (!this.isEnabled(level)) return;
    const { kindOf = (text) => text } = this.#options;
    // The message, error class and code identify a fault without its variable details.
    const fault = errorKindOf(fields?.['error']);
    const kind = `${level} ${kindOf(message)} ${fault}`;
    if (this.#closed || this.#shouldWrite(kind, `${level} ${message} ${fault}`)) {
      this.#options.logger[level](message, fields);
    }
  }

  #shouldWrite(kind: string, line: string): boolean {
    const { clock, maxRepeats } = this.#options;
    let repeats = this.#windowsByKind.get(kind);
    if (repeats === undefined || clock.now() >= repeats.startMs + this.#windowMs) {
      repeats = this.#startWindow(kind, line);
    }
    if (repeats.writtenCount < maxRepeats) {
      repeats.writtenCount++;
      return true;
    }
    repeats.notWritten++;
    const endsInMs = repeats.startMs + this.#windowMs - clock.now();
    repeats.summaryTimer ??= clock.setTimer(endsInMs, () => this.#endWindow(kind));
    return false;
  }

  #startWindow(kind: string, example: string): RepeatWindow {
    this.#endWindow(kind);
    const repeats: RepeatWindow = {
      startMs: this.#options.clock.now(),
      firstLine: example,
      writtenCount: 0,
      notWritten: 0,
      summaryTimer: undefined,
    };
    this.#windowsByKind.set(kind, repeats);
    evictOldest(this.#windowsByKind, MAX_TRACKED_MESSAGE_KINDS, (oldest) => this.#endWindow(oldest));
    return repeats;
  }

  #endWindow(kind: string): void {
    const repeats = this.#windowsByKind.get(kind);
    this.#windowsByKind.delete(kind);
    if (repeats === undefined) return;
    repeats.summaryTimer?.cancel();
    if (repeats.notWritten === 0) return;
    const { logger, fields } = this.#options;
    const { firstLine, notWritten } = repeats;
    logger.warn('suppressed repeated log lines', { ...fields, line: firstLine.trim(), notWritten });
  }
}

function errorKindOf(error: unknown): string {
  if (!isError(error)) return '';
  return error instanceof PulseworkError ? `${errorName(error)} ${error.code}` : errorName(error);
}
