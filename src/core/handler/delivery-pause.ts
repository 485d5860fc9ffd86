// Options of the circuit breaker that pauses delivery when most messages fail (K-53).
import { describeValue } from '../base/errors.js';
import { minutes, seconds, withoutAbsent, type OptionChecker } from '../base/options.js';

/** Circuit breaker options. The defaults follow the Pulsar proposal for a delivery pause on nacks (K-53). */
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

export type DeliveryPausePolicy = {
  readonly [K in keyof DeliveryPauseOptions]-?: NonNullable<DeliveryPauseOptions[K]>;
};

export const DEFAULT_DELIVERY_PAUSE: DeliveryPausePolicy = {
  windowSize: 100,
  failureRatio: 1,
  initialDelayMs: seconds(1),
  maxDelayMs: minutes(1),
  multiplier: 2,
};

export function resolveDeliveryPause(options: DeliveryPauseOptions): DeliveryPausePolicy {
  return { ...DEFAULT_DELIVERY_PAUSE, ...withoutAbsent(options) };
}

export function checkDeliveryPause(options: unknown, check: OptionChecker): void {
  if (options === undefined || !check.object('deliveryPause', options, '{} (all defaults)')) return;
  check.unknownOptions(options, Object.keys(DEFAULT_DELIVERY_PAUSE), 'deliveryPause.');
  check.positiveInteger('deliveryPause.windowSize', options['windowSize']);
  const { failureRatio, multiplier } = options;
  if (failureRatio !== undefined && !isNumber(failureRatio, Number.MIN_VALUE, 1))
    check.problem(`"deliveryPause.failureRatio" must be above 0 and at most 1, got ${describeValue(failureRatio)}`);
  if (multiplier !== undefined && !isNumber(multiplier, 1, Number.MAX_VALUE))
    check.problem(`"deliveryPause.multiplier" must be a number of 1 or more, got ${describeValue(multiplier)}`);
  check.durationMs('deliveryPause.initialDelayMs', options['initialDelayMs'], { minMs: 1 });
  check.durationMs('deliveryPause.maxDelayMs', options['maxDelayMs'], { minMs: 1 });
  const { initialDelayMs, maxDelayMs } = resolveDeliveryPause(options);
  if (initialDelayMs > maxDelayMs) {
    check.problem(
      `"deliveryPause.maxDelayMs" must not be below "deliveryPause.initialDelayMs", got ${maxDelayMs} and ${initialDelayMs}`,
    );
  }
}

function isNumber(value: unknown, least: number, most: number): boolean {
  return typeof value === 'number' && value >= least && value <= most;
}
