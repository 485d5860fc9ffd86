// Finds where the newest messages of a partition begin. A reader only moves forward, so this bisects the publish time.
import type { Inspection } from './inspection.js';
import { readRange, type TimeRange } from './topic-range.js';

/** Reading this many messages more than needed is cheaper than opening another reader. */
const MAX_SURPLUS = 200;

/** Returns the end of `range` that has at least `count` messages, and not many more. */
export async function rangeOfNewest(
  partition: string,
  range: TimeRange,
  count: number,
  inspection: Inspection,
): Promise<TimeRange> {
  const { untilMs } = range;
  let tooEarlyMs = range.sinceMs;
  let tooLateMs = untilMs;
  for (let { sinceMs } = range; tooLateMs - tooEarlyMs > 1;) {
    const times: number[] = [];
    for await (const { publishTimeMs } of readRange(partition, { ...range, sinceMs }, inspection)) {
      times.push(publishTimeMs);
      if (times.length > count + MAX_SURPLUS) break;
    }
    if (times.length < count) tooLateMs = sinceMs;
    else tooEarlyMs = Math.min(...times.slice(-count));
    if (times.length >= count && times.length <= count + MAX_SURPLUS) break;
    // The geometric mean of the ages reaches the end of a busy topic in a few steps.
    const ageMs = Math.round(Math.sqrt((untilMs - tooEarlyMs) * Math.max(1, untilMs - tooLateMs)));
    sinceMs = Math.min(tooLateMs - 1, Math.max(tooEarlyMs + 1, untilMs - ageMs));
  }
  return { ...range, sinceMs: tooEarlyMs };
}
