// A handler's logger. Redacts and truncates text in the same way as dead letters, and suppresses repeated lines.
import { truncateErrorText, redactorFor, errorLogFields } from '../../core/outcome/failure-report.js';
import { isError } from '../../core/base/errors.js';
import type { Redact } from '../../core/outcome/redaction.js';
import type { Clock } from '../../ports/clock.js';
import type { LogLineLevel, LogFields, Logger } from '../../ports/logger.js';
import { LimitedLogger } from '../../reporting/limited-logger.js';

export interface HandlerLogOptions {
  readonly logger: Logger;
  /** The handler's name. */
  readonly handler: string;
  readonly redact: Redact | undefined;
  /** Lines of one kind that are written in 10 s. */
  readonly maxRepeatedLines: number;
  readonly clock: Clock;
}

export class HandlerLog extends LimitedLogger {
  constructor({ logger, handler, redact, maxRepeatedLines, clock }: HandlerLogOptions) {
    // Redact after rate limiting, which groups lines by their original errors.
    super({ logger: new RedactingLogger(logger, redact), clock, maxRepeats: maxRepeatedLines, fields: { handler } });
  }
}

export class RedactingLogger implements Logger {
  readonly #logger: Logger;
  readonly #redact: Redact | undefined;

  constructor(logger: Logger, redact: Redact | undefined) {
    this.#logger = logger;
    this.#redact = redact;
  }

  isEnabled(level: LogLineLevel): boolean {
    return this.#logger.isEnabled?.(level) ?? true;
  }

  debug(message: string, fields?: LogFields): void {
    this.#logger.debug(message, this.#redactFields(fields));
  }

  info(message: string, fields?: LogFields): void {
    this.#logger.info(message, this.#redactFields(fields));
  }

  warn(message: string, fields?: LogFields): void {
    this.#logger.warn(message, this.#redactFields(fields));
  }

  error(message: string, fields?: LogFields): void {
    this.#logger.error(message, this.#redactFields(fields));
  }

  /** Cleans user-supplied reasons and errors. An error that needs no redaction stays an Error object. */
  #redactFields(fields: LogFields | undefined): LogFields | undefined {
    const redact = this.#redact;
    if (fields === undefined) return fields;
    const { reason, error } = fields;
    const hasReason = typeof reason === 'string';
    if (redact === undefined && !hasReason) return fields;
    const shown = redactorFor(error, redact);
    return {
      ...fields,
      ...(hasReason ? { reason: truncateErrorText(shown(reason)) } : {}),
      ...(redact !== undefined && isError(error) ? { error: errorLogFields(error, redact) } : {}),
    };
  }
}
