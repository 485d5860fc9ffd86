// Computes the times at which a schedule fires. Croner parses cron expressions and handles daylight saving changes.
import { Cron } from 'croner';

export interface Timing {
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
  readonly everyMs?: number | undefined;
}

/** Returns the first tick after a time, or undefined if there is none. */
export type NextTick = (afterMs: number) => number | undefined;

/** @throws if the cron expression is invalid */
export function tickFunction({ cron = '', timeZone, everyMs }: Timing): NextTick {
  if (everyMs !== undefined) return (afterMs) => (Math.floor(afterMs / everyMs) + 1) * everyMs;
  const pattern = new Cron(cron, timeZone === undefined ? { utcOffset: 0 } : { timezone: timeZone });
  return (afterMs) => pattern.nextRun(new Date(afterMs))?.getTime();
}

/** Returns the last tick up to `untilMs`. Bisects, because an outage may span millions of ticks. */
export function lastTick(next: NextTick, firstTickMs: number, untilMs: number): number {
  let tickMs = firstTickMs;
  for (let highMs = Math.floor(untilMs); tickMs < highMs;) {
    const middleMs = Math.floor((tickMs + highMs) / 2);
    const foundMs = next(middleMs) ?? Infinity;
    if (foundMs <= highMs) tickMs = foundMs;
    else highMs = middleMs;
  }
  return tickMs;
}
