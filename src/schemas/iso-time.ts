// Parses times the same way in every time zone. `Date.parse` assumes the local zone, and turns February 30 into March 2.
import { emitWarningOnce } from '../system/process-warning.js';

const DATE_AND_TIME_PATTERN = /^([+-]?)(\d{4,6})-(\d\d)-(\d\d)(?!\d)(.*)$/s;
/** The zones that `Date.parse` knows. */
const ZONE_PATTERN = /(?<![a-z])(z|utc?|gmt|[ecmp][sd]t)\b|[+-]\d/i;

/** Returns epoch milliseconds, or NaN for text that is not a date or a time. A time without a zone is read as UTC. */
export function parseIsoTime(text: string): number {
  const [, sign = '', year = '', month, day, rest = ''] = DATE_AND_TIME_PATTERN.exec(text) ?? [];
  const date = new Date(0);
  date.setUTCFullYear(Number(sign + year), Number(month) - 1, Number(day));
  if (date.getUTCMonth() + 1 !== Number(month) || date.getUTCDate() !== Number(day)) return NaN;
  // `Date.parse` ignores text in parentheses.
  const time = rest.replace(/\(.*/s, '').trimEnd();
  if (time === '') return date.getTime();
  const hasZone = ZONE_PATTERN.test(time);
  const epochMs = date.getTime() + Date.parse(`1970-01-01${time}${hasZone ? '' : /\d$/.test(time) ? 'Z' : ' Z'}`);
  if (!hasZone && !Number.isNaN(epochMs)) {
    emitWarningOnce(
      'PULSEWORK_TIMESTAMP_WITHOUT_ZONE',
      'A timestamp has no time zone and is read as UTC. Have its producer add "Z" or an offset.',
    );
  }
  return epochMs;
}
