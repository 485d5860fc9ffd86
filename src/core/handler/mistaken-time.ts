// Rejects a delay or a date in the wrong unit.
import { ConfigurationError } from '../base/errors.js';
import { days } from '../base/options.js';
import { markRefusedValue } from '../base/refused-value.js';
import { toDate, type PointInTime } from '../base/temporal.js';
import type { Outcome } from '../outcome/outcome.js';

/** Epoch seconds of the years 2001 to 2096. As milliseconds, they are in January and February 1970. */
const MIN_EPOCH_SECONDS = 1e9;
const MAX_EPOCH_SECONDS = 4e9;
/** A timestamp is near the present. Delays outside this range, such as 50 or 100 years, mean "forever". */
const MAX_TIMESTAMP_AGE_MS = days(30);
const MAX_TIMESTAMP_LEAD_MS = days(400);

const TIMESTAMP_AS_DELAY =
  'is decades ahead and looks like a timestamp; pass a duration in milliseconds, or a Date where the call accepts one';
const SECONDS_AS_DATE = 'is a date in 1970 and looks like epoch seconds; multiply them by 1000';

interface WallClock {
  now(): number;
}

/** Delays in milliseconds and dates, by the name of their parameter. */
export type Times = Readonly<Record<string, number | PointInTime | undefined>>;

/** Describes the first delay that is a timestamp, or the first date that was made from epoch seconds. */
export function describeMistakenTimes(times: Times, nowMs: number): string | undefined {
  for (const [parameter, given] of Object.entries(times)) {
    const time = toDate(given);
    const mistake = typeof time === 'number' || time instanceof Date ? findMistake(time, nowMs) : undefined;
    if (mistake !== undefined) return `"${parameter}" ${mistake}`;
  }
  return undefined;
}

function findMistake(time: number | Date, nowMs: number): string | undefined {
  // The clock of a test may itself be in 1970.
  if (nowMs < MIN_EPOCH_SECONDS * 1_000) return undefined;
  const dueMs = time instanceof Date ? time.getTime() : nowMs + time;
  if (time instanceof Date && dueMs >= MIN_EPOCH_SECONDS && dueMs <= MAX_EPOCH_SECONDS) return SECONDS_AS_DATE;
  const delayMs = dueMs - nowMs;
  const isTimestamp = delayMs >= nowMs - MAX_TIMESTAMP_AGE_MS && delayMs <= nowMs + MAX_TIMESTAMP_LEAD_MS;
  return isTimestamp ? TIMESTAMP_AS_DELAY : undefined;
}

/** @param call the function to name in the error. @throws ConfigurationError */
export function assertTimeUnits(call: string, times: Times, clock: WallClock): void {
  const problem = describeMistakenTimes(times, clock.now());
  if (problem !== undefined) throw markRefusedValue(new ConfigurationError([`${call}: ${problem}`]));
}

/** Describes a mistaken time in `defer()` or `retryAfter()`. */
export function describeMistakenDelay(outcome: Outcome, clock: WallClock): string | undefined {
  if (outcome.kind === 'defer') return describeMistakenTimes({ 'defer()': outcome.until }, clock.now());
  if (outcome.kind === 'retry-after') return describeMistakenTimes({ 'retryAfter()': outcome.delayMs }, clock.now());
  return undefined;
}

/** An outage must not use attempts, so `dependencyDown()` falls back to its default delay, as it does for `NaN`. */
export function withoutMistakenProbeDelay(outcome: Outcome, clock: WallClock): Outcome {
  if (outcome.kind !== 'dependency-down' || outcome.retryAfterMs === undefined) return outcome;
  return findMistake(outcome.retryAfterMs, clock.now()) === undefined
    ? outcome
    : { ...outcome, retryAfterMs: undefined };
}
