// Options of the circuit breaker that pauses delivery when most messages fail.
import {
  numberRangePredicate,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../base/option-table.js';
import { minutes, seconds } from '../base/options.js';

/** Circuit breaker options. The defaults follow the Pulsar proposal for a delivery pause on nacks. */
export interface DeliveryPauseOptions {
  /** Number of recent results to evaluate, and of trial messages after a pause. @default 100 */
  readonly windowSize?: number | undefined;
  /** Fraction of failures that pauses delivery; above 0, at most 1. @default 1: all failed */
  readonly failureRatio?: number | undefined;
  /** Length of the first pause, in milliseconds. @default 1 second */
  readonly initialDelayMs?: number | undefined;
  /** Maximum length of a pause, in milliseconds. @default 1 minute */
  readonly maxDelayMs?: number | undefined;
  /** Factor by which the pause grows after a failed trial; 1 or more. @default 2 */
  readonly multiplier?: number | undefined;
}

export const DELIVERY_PAUSE_OPTIONS = {
  windowSize: option.positiveInteger({ default: 100 }),
  failureRatio: option.satisfying('above 0 and at most 1', numberRangePredicate(Number.MIN_VALUE, 1), { default: 1 }),
  multiplier: option.satisfying('a number of 1 or more', numberRangePredicate(1, Number.MAX_VALUE), { default: 2 }),
  initialDelayMs: option.durationMs({ minMs: 1, default: seconds(1) }),
  maxDelayMs: option.durationMs({ minMs: 1, default: minutes(1) }),
} satisfies OptionTable<DeliveryPauseOptions>;

export type DeliveryPausePolicy = WithDefaults<DeliveryPauseOptions, typeof DELIVERY_PAUSE_OPTIONS>;

export function resolveDeliveryPause(options: DeliveryPauseOptions): DeliveryPausePolicy {
  return withDefaults(DELIVERY_PAUSE_OPTIONS, options);
}

export const deliveryPauseOption = option.nested(DELIVERY_PAUSE_OPTIONS, '{} (all defaults)', (check, options) => {
  const { initialDelayMs, maxDelayMs } = resolveDeliveryPause(options);
  if (initialDelayMs > maxDelayMs) {
    check.problem(
      `"deliveryPause.maxDelayMs" must not be below "deliveryPause.initialDelayMs", got ${maxDelayMs} and ${initialDelayMs}`,
    );
  }
});
