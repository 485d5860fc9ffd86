// Finds the tick that a schedule gains or loses when its time moves. The old timing applies until the deploy, and the new
// one from then on.
import { formatDuration } from '../../../../core/base/format-duration.js';
import { days, hours } from '../../../../core/base/options.js';
import {
  createNextTickFunction,
  findLastTickUpTo,
  type NextTick,
  type ScheduleTiming,
} from '../../../../workflow/schedules/ticks.js';

/** How long after the rehearsal the deploy may follow. */
const DEPLOY_WITHIN_MS = hours(1);
/** Longest first. Daylight saving time can shorten a day or a month by an hour. */
const CALENDAR_PERIODS: readonly { readonly shortestMs: number; readonly format: Intl.DateTimeFormatOptions }[] = [
  { shortestMs: days(28) - hours(1), format: { month: 'numeric' } },
  { shortestMs: hours(23), format: { month: 'numeric', day: 'numeric' } },
  { shortestMs: hours(1), format: { month: 'numeric', day: 'numeric', hour: 'numeric' } },
];

/** The ticks on both sides of a deploy. */
interface Gap {
  readonly lastMs: number;
  readonly nextMs: number;
}

/** @returns a phrase such as `would skip a period if ...` */
export function describeMovedTick(
  before: ScheduleTiming & { readonly createdMs: number },
  after: ScheduleTiming,
  nowMs: number,
): string | undefined {
  const nextOld = createNextTickFunction(before);
  const nextNew = createNextTickFunction(after);
  for (const deployMs of [nowMs, nextOld(nowMs), nextNew(nowMs)]) {
    if (deployMs === undefined || deployMs > nowMs + DEPLOY_WITHIN_MS) continue;
    const old = gapAround(deployMs, nextOld, before.createdMs);
    const moved = gapAround(deployMs, nextNew, deployMs - days(366));
    if (old === undefined || moved === undefined) continue;
    const effect = effectOfMove(old, moved, after.timeZone);
    if (effect === undefined) continue;
    const from = new Date(Math.max(old.lastMs, moved.lastMs)).toISOString();
    const until = new Date(Math.min(old.nextMs, moved.nextMs)).toISOString();
    return `would ${effect} if it is deployed between ${from} and ${until}: two ticks would be ${formatDuration(moved.nextMs - old.lastMs)} apart instead of ${formatDuration(old.nextMs - old.lastMs)}`;
  }
  return undefined;
}

function gapAround(atMs: number, next: NextTick, sinceMs: number): Gap | undefined {
  const firstMs = next(sinceMs);
  const nextMs = next(atMs);
  if (firstMs === undefined || firstMs > atMs || nextMs === undefined) return undefined;
  return { lastMs: findLastTickUpTo(next, firstMs, atMs), nextMs };
}

function effectOfMove(old: Gap, moved: Gap, timeZone = 'UTC'): string | undefined {
  if (old.lastMs === moved.lastMs || old.nextMs === moved.nextMs) return undefined;
  const periodMs = Math.min(old.nextMs - old.lastMs, moved.nextMs - moved.lastMs);
  const period = CALENDAR_PERIODS.find(({ shortestMs }) => periodMs >= shortestMs);
  const calendar = period && new Intl.DateTimeFormat('en', { timeZone, year: 'numeric', ...period.format });
  const isSamePeriod = (earlierMs: number, laterMs: number): boolean =>
    laterMs - earlierMs < periodMs / 2 ||
    (calendar !== undefined && calendar.format(earlierMs) === calendar.format(laterMs));
  if (isSamePeriod(old.lastMs, moved.nextMs)) return 'tick twice in one period';
  return isSamePeriod(moved.lastMs, old.nextMs) ? 'skip a period' : undefined;
}
