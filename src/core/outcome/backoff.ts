// Redelivery backoff (PIP-106). The redelivery count starts at 0, so the first delay is the minimum. Delays are
// whole milliseconds.
import { describeValue } from '../base/errors.js';
import { exponentialDelayMs } from '../base/exponential-delay.js';
import { checkOptions, option, type OptionTable } from '../base/option-table.js';
import { OptionChecker, hours, minutes, seconds } from '../base/options.js';
import { toDelayMs, type Delay } from '../base/temporal.js';

/**
 * Returns the delay before a redelivery, in milliseconds.
 * @param redeliveries 0 for the first failure.
 * @param random returns a number in [0, 1), for jitter.
 */
export type Backoff = (redeliveries: number, random: () => number) => number;

/** The longest allowed backoff delay. */
export const MAX_BACKOFF_MS = hours(24 * 365);

export interface ExponentialBackoffOptions {
  /** The first delay, in milliseconds. @default 1 second */
  readonly minMs?: number | undefined;
  /** The longest delay, in milliseconds. @default 10 minutes */
  readonly maxMs?: number | undefined;
  /** Growth factor, greater than 1. @default 2 */
  readonly multiplier?: number | undefined;
  /** Randomizes the delay: `full` picks from 0 to 100% of it, `equal` from 50 to 100%. @default 'none' */
  readonly jitter?: 'none' | 'full' | 'equal' | undefined;
}

export const DEFAULT_BACKOFF = { minMs: seconds(1), maxMs: minutes(10), multiplier: 2, jitter: 'none' } as const;

const BACKOFF_OPTIONS = {
  minMs: option.durationMs(),
  maxMs: option.durationMs(),
  multiplier: option.checkedSeparately(),
  jitter: option.oneOf(['none', 'full', 'equal']),
} satisfies OptionTable<ExponentialBackoffOptions>;

/**
 * Starts at `minMs` and multiplies the delay on each redelivery, up to `maxMs`.
 *
 * Matches MultiplierRedeliveryBackoff in the Java and Rust clients (Java starts at 10 s) and the Go client's
 * schedule. A minimum of 0 stays 0. Delays are truncated to whole milliseconds and cannot
 * overflow.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const backoff = exponentialBackoff({ minMs: 500, maxMs: minutes(1), jitter: 'equal' });
 */
export function exponentialBackoff(options: ExponentialBackoffOptions = {}): Backoff {
  const { minMs = DEFAULT_BACKOFF.minMs, maxMs = DEFAULT_BACKOFF.maxMs } = options;
  const { multiplier = DEFAULT_BACKOFF.multiplier, jitter = DEFAULT_BACKOFF.jitter } = options;
  const check = new OptionChecker('exponentialBackoff');
  checkOptions(BACKOFF_OPTIONS, options, check);
  if (maxMs < minMs) check.problem(`"maxMs" must be at least "minMs", got minMs ${minMs} and maxMs ${maxMs}`);
  if (!Number.isFinite(multiplier)) check.problem(`"multiplier" must be finite, got ${multiplier}`);
  else if (multiplier <= 1) check.problem(`"multiplier" must be greater than 1, got ${multiplier}`);

  check.throwIfAny();
  return (redeliveries, random) =>
    applyJitter(Math.trunc(exponentialDelayMs(redeliveries, minMs, maxMs, multiplier)), jitter, random);
}

/**
 * Uses the listed delays in order, then repeats the last one.
 * @param delaysMs at least one delay in milliseconds; 0 redelivers immediately.
 * @throws ConfigurationError listing each invalid delay.
 * @example
 * const backoff = steppedBackoff([seconds(1), seconds(30), minutes(5)]);
 */
export function steppedBackoff(delaysMs: readonly number[]): Backoff {
  const check = new OptionChecker('steppedBackoff');
  if (!Array.isArray(delaysMs) || delaysMs.length === 0) {
    check.problem(`"delaysMs" must be a non-empty array of delays, got ${describeValue(delaysMs)}`);
  } else {
    // Iterate by index to detect holes in a sparse array.
    for (let at = 0; at < delaysMs.length; at++) {
      const name = `delaysMs[${at}]`;
      const delayMs = (delaysMs as unknown[])[at];
      check.required({ [name]: delayMs }, { [name]: 'a duration in milliseconds' });
      check.durationMs(name, delayMs);
    }
  }
  check.throwIfAny();
  const steps = delaysMs.map(Math.trunc);
  return (redeliveries) => steps[Math.min(Math.max(0, redeliveries), steps.length - 1)] as number;
}

/** Uses the same delay for every redelivery. @param delay 0 redelivers immediately. */
export function fixedBackoff(delay: Delay): Backoff {
  const delayMs = toDelayMs(delay);
  const check = new OptionChecker('fixedBackoff');
  check.required({ delayMs }, { delayMs: 'a duration in milliseconds' });
  check.durationMs('delayMs', delayMs);
  check.throwIfAny();
  const wait = Math.trunc(delayMs);
  return () => wait;
}

function applyJitter(delayMs: number, jitter: 'none' | 'full' | 'equal', random: () => number): number {
  if (jitter === 'none') return delayMs;
  if (jitter === 'full') return Math.trunc(random() * delayMs);
  return Math.trunc(delayMs / 2 + (random() * delayMs) / 2);
}
