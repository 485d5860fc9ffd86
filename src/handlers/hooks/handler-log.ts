// A handler's logger. Redacts and truncates text in the same way as dead letters, and suppresses repeated lines.
import type { Redact } from '../../core/outcome/redaction.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { LimitedLogger } from '../../reporting/limited-logger.js';
import { withOwnRedaction } from '../../reporting/redacting-logger.js';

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
    super({ logger: withOwnRedaction(logger, redact), clock, maxRepeats: maxRepeatedLines, fields: { handler } });
  }
}
