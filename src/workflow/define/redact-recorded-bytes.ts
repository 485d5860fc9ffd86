// Redacts the bytes of a recorded error. Workflow code reads them, so a chance match must not change a binary id.
import { redactBytes, type Redact } from '../../core/outcome/redaction.js';
import { SeededRandomValues } from '../values/seeded-values.js';

const READABLE = String.raw`(?:[^\p{Cc}\ufffd]|[\t\n\r])`;
/** Random bytes almost never have 16 readable characters in a row. */
const CONTAINS_TEXT = new RegExp(`^${READABLE}{0,15}$|${READABLE}{16}`, 'u');
const NOISE_BYTES = 64 * 1024;

const isBroadByRule: WeakMap<object, boolean> = new WeakMap();

export function redactRecordedBytes(bytes: Buffer, redact: Redact | undefined): Buffer {
  const redacted = redactBytes(bytes, redact);
  if (redacted === bytes || CONTAINS_TEXT.test(bytes.toString())) return redacted;
  if (typeof redact === 'function') return isBroad(redact) ? bytes : redacted;
  const narrowPatterns = redact?.filter((pattern) => !isBroad(pattern));
  return redactBytes(bytes, narrowPatterns);
}

/** Whether the rule also matches random bytes. They are the same on every worker. */
function isBroad(rule: RegExp | ((text: string) => string)): boolean {
  if (!isBroadByRule.has(rule)) {
    const random = new SeededRandomValues('noise');
    const noise = Buffer.from(Array.from({ length: NOISE_BYTES }, () => random.next(0)));
    isBroadByRule.set(rule, redactBytes(noise, typeof rule === 'function' ? rule : [rule]) !== noise);
  }
  return isBroadByRule.get(rule) === true;
}
