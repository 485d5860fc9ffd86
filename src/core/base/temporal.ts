// Accepts the values of Temporal without needing it. Some builds of Node lack it, and so do the types of many projects.
import { tagOf } from './hidden-content.js';

/** A `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export type PointInTime =
  | Date
  | {
      readonly [Symbol.toStringTag]: 'Temporal.Instant' | 'Temporal.ZonedDateTime';
      readonly epochMilliseconds: number;
      readonly epochNanoseconds: bigint;
    };

/** Milliseconds, or a `Temporal.Duration` without years, months or weeks. A day counts as 24 hours. */
export type Delay = number | { readonly [Symbol.toStringTag]: 'Temporal.Duration' };

type ExactTime = Exclude<PointInTime, Date>;

const NANOSECONDS_PER_MS = 1_000_000n;

const TEMPORAL_CLASSES = [
  'Instant',
  'ZonedDateTime',
  'PlainDate',
  'PlainTime',
  'PlainDateTime',
  'PlainYearMonth',
  'PlainMonthDay',
  'Duration',
] as const;

const DURATION_UNITS = [
  'years',
  'months',
  'weeks',
  'days',
  'hours',
  'minutes',
  'seconds',
  'milliseconds',
  'microseconds',
  'nanoseconds',
] as const;

const CLASS_BY_TAG: ReadonlyMap<unknown, (typeof TEMPORAL_CLASSES)[number]> = new Map(
  TEMPORAL_CLASSES.map((name) => [`Temporal.${name}`, name]),
);

export function hasTemporal(): boolean {
  return typeof Temporal !== 'undefined' && Boolean(Temporal);
}

/** @param tag such as `Temporal.Instant` */
export function isTemporalTag(tag: unknown): tag is string {
  return CLASS_BY_TAG.has(tag);
}

/** Returns the text of a value, or the fields of a `Duration`, whose text would turn 1,500 ms into 1 s and 500 ms. */
export function serializeTemporal(value: { toJSON(): unknown }): unknown {
  if (tagOf(value) !== 'Temporal.Duration') return value.toJSON();
  return Object.fromEntries(DURATION_UNITS.map((unit) => [unit, (value as Temporal.Duration)[unit]]));
}

/** Reverses `serializeTemporal` and `toJSON()`. Call it only if `hasTemporal()`. @throws if it is not of that class */
export function parseTemporal(tag: string, serialized: string | object): unknown {
  const name = CLASS_BY_TAG.get(tag);
  if (name === undefined) throw new TypeError(`${tag} is not a class of Temporal`);
  // The rules of a time zone can change after a value was stored. Its exact time must not.
  if (name === 'ZonedDateTime') return Temporal.ZonedDateTime.from(serialized as string, { offset: 'use' });
  return Temporal[name].from(serialized as never);
}

export function isExactTime(value: unknown): value is ExactTime {
  const tag = typeof value === 'object' && value !== null ? tagOf(value) : undefined;
  return tag === 'Temporal.Instant' || tag === 'Temporal.ZonedDateTime';
}

export function isValidTime(value: unknown): value is PointInTime {
  return value instanceof Date ? !Number.isNaN(value.getTime()) : isExactTime(value);
}

/**
 * Converts an `Instant` or a `ZonedDateTime`, and returns any other value as it is. Rounds up to a millisecond, so that
 * nothing is due early.
 */
export function toDate<T>(value: T): Exclude<T, ExactTime> | (T extends ExactTime ? Date : never) {
  if (!isExactTime(value)) return value as never;
  const hasFraction = value.epochNanoseconds % NANOSECONDS_PER_MS !== 0n;
  return new Date(value.epochMilliseconds + Number(hasFraction)) as never;
}

/** Converts a `Duration` of a fixed length. Any other value stays as it is, for the caller's check to reject. */
export function toDelayMs(delay: Delay): number {
  if (typeof delay !== 'object' || (delay as unknown) === null || tagOf(delay) !== 'Temporal.Duration') {
    return delay as number;
  }
  const duration = delay as Temporal.Duration;
  const hasCalendarUnits = duration.years !== 0 || duration.months !== 0 || duration.weeks !== 0;
  return hasCalendarUnits ? (delay as never) : Math.ceil(duration.total('milliseconds'));
}

/** For an argument that is a delay or a point in time. */
export function toDelayMsOrDate(until: Delay | PointInTime): number | Date {
  return isExactTime(until) ? toDate(until) : toDelayMs(until as Delay);
}
