// Warns about a delay or a date in the wrong unit. The caller still uses the value, because stored runs must replay.
import { evictOldest } from '../base/bounded.js';
import { days, hours } from '../base/options.js';
import { MISTAKE_WARNINGS } from './mistake-warnings.js';

/** Epoch seconds of the years 2001 to 2096. As milliseconds, they are in January and February 1970. */
const MIN_EPOCH_SECONDS = 1e9;
const MAX_EPOCH_SECONDS = 4e9;
/** A timestamp is near the present. Delays outside this range, such as 50 or 100 years, mean "forever". */
const MAX_TIMESTAMP_AGE_MS = days(30);
const MAX_TIMESTAMP_LEAD_MS = days(400);
/** The code may repeat its mistake for every message. */
const WARNING_INTERVAL_MS = hours(1);
/** The name of a step may contain an id. */
const MAX_REMEMBERED_PLACES = 1_000;

type Fields = Readonly<Record<string, unknown>>;

interface Warner {
  warn(message: string, fields: Fields): void;
}

export interface TimeCheckContext {
  readonly logger: Warner;
  readonly clock: { now(): number };
}

/** Delays in milliseconds and dates, by the name of their parameter. */
export type Times = Readonly<Record<string, number | Date | undefined>>;

/** Names the code that passed a time. */
export interface TimeOrigin {
  readonly handler?: string;
  readonly workflow?: string;
  readonly id?: string;
  readonly step?: string;
  readonly topic?: string;
  readonly call?: string;
}

const warnedMsByPlaceByLogger: WeakMap<Warner, Map<string, number>> = new WeakMap();

/** Returns the warning for a delay that is a timestamp, or for a date that was made from epoch seconds. */
export function describeMistakenTime(time: number | Date, nowMs: number): string | undefined {
  // The clock of a test may itself be in 1970.
  if (nowMs < MIN_EPOCH_SECONDS * 1_000) return undefined;
  const dueMs = time instanceof Date ? time.getTime() : nowMs + time;
  if (time instanceof Date && dueMs >= MIN_EPOCH_SECONDS && dueMs <= MAX_EPOCH_SECONDS) {
    return MISTAKE_WARNINGS.secondsAsDate;
  }
  const delayMs = dueMs - nowMs;
  const isTimestamp = delayMs >= nowMs - MAX_TIMESTAMP_AGE_MS && delayMs <= nowMs + MAX_TIMESTAMP_LEAD_MS;
  return isTimestamp ? MISTAKE_WARNINGS.timestampAsDelay : undefined;
}

/** Warns at most once an hour for each parameter and place in the code. */
export function warnOfMistakenTimes(times: Times, origin: TimeOrigin, { logger, clock }: TimeCheckContext): void {
  for (const [parameter, time] of Object.entries(times)) {
    if (time === undefined) continue;
    const nowMs = clock.now();
    const warning = describeMistakenTime(time, nowMs);
    if (warning === undefined) continue;
    const place = JSON.stringify({ ...origin, id: undefined, parameter, warning });
    if (!takeTurnToWarn(logger, place, nowMs)) continue;
    logger.warn(warning, { ...origin, parameter, value: time instanceof Date ? time.toISOString() : time });
  }
}

function takeTurnToWarn(logger: Warner, place: string, nowMs: number): boolean {
  const warnedMsByPlace = warnedMsByPlaceByLogger.get(logger) ?? new Map<string, number>();
  warnedMsByPlaceByLogger.set(logger, warnedMsByPlace);
  if (nowMs - (warnedMsByPlace.get(place) ?? -Infinity) < WARNING_INTERVAL_MS) return false;
  warnedMsByPlace.set(place, nowMs);
  evictOldest(warnedMsByPlace, MAX_REMEMBERED_PLACES);
  return true;
}
