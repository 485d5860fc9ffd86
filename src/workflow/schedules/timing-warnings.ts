// Warns of a schedule that is valid, but probably fires at other times than its author meant.
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { ScheduleTiming } from './ticks.js';

/** The exceptions are unambiguous, and follow daylight saving time where it applies. */
const ZONE_ABBREVIATION_PATTERN = /^(?!GMT|UCT|[CEMW]ET)[A-Z]{2}T$/i;

export function warnOfMisleadingTiming(
  { cron = '', timeZone = '' }: ScheduleTiming,
  logger: Pick<Logger, 'warn'>,
  about: LogFields,
): void {
  const fields = cron.trim().split(/\s+/);
  // AWS requires "?" in one of its two day fields. Here they are the hour and the month, where no other dialect has it.
  if (fields.length === 6 && (fields[2] === '?' || fields[4] === '?')) {
    logger.warn(MISTAKE_WARNINGS.cronWithYear, { ...about, cron });
  }
  if (!ZONE_ABBREVIATION_PATTERN.test(timeZone)) return;
  const readAs = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
  logger.warn(MISTAKE_WARNINGS.abbreviatedTimeZone, { ...about, timeZone, readAs });
}
