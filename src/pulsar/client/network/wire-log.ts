// Limits the repeated log lines of a wire client.
import type { Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import { LimitedLogger } from '../../../reporting/limited-logger.js';
import { OutageLogger, maskVariableText } from '../../../reporting/outage-logger.js';
import { safeLogger } from '../../../reporting/safe-logger.js';

/** Similar lines allowed per 10 s. The limit is client-wide, because a cluster outage affects every topic. */
const MAX_LOG_REPEATS = 10;

export function createRateLimitedLogger(logger: Logger, clock: Clock): LimitedLogger {
  const outages = new OutageLogger(safeLogger(logger), clock);
  return new LimitedLogger({ logger: outages, clock, maxRepeats: MAX_LOG_REPEATS, kindOf: maskVariableText });
}
