// Limits the repeated log lines of a wire client.
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { LimitedLogger } from '../../system/limited-logger.js';
import { safeLogger } from '../../system/safe-logger.js';

/** Lines of one kind in 10 s, of the client as a whole: a cluster that is gone concerns every topic. */
const MAX_LOG_REPEATS = 10;

export function limitedLog(logger: Logger, clock: Clock): LimitedLogger {
  // Topics, addresses and numbers do not make another kind of line.
  const kindOf = (message: string): string => message.replace(/\S+:\/\/\S+|"[^"]*"|[\w.-]*\d[\w.:-]*/g, '#');
  return new LimitedLogger({ logger: safeLogger(logger), clock, maxRepeats: MAX_LOG_REPEATS, kindOf });
}
