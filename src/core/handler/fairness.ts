// Options that limit one key's or tenant's use of a handler.
import type { Delivery } from './delivery.js';
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';

/** The fields available before decoding. For a retry letter, they describe the original message. */
export type FairnessMessage = Pick<Delivery, 'topic' | 'key' | 'orderingKey' | 'properties'>;

/** Quotas per key or tenant. Set `maxConcurrent`, `ratePerSecond` or both. */
export interface FairnessOptions {
  /**
   * Returns the message's quota group, such as a tenant name, or undefined for no limit. If it throws or returns
   * another type, an error is logged and the default is used.
   * @default the ordering key, else the key
   */
  readonly by?: ((message: FairnessMessage) => string | undefined) | undefined;
  /** Maximum concurrent deliveries per group, including deliveries in batches. @default no limit per group */
  readonly maxConcurrent?: number | undefined;
  /**
   * Maximum runs started per second per group, above 0; 0.5 means one every two seconds. An idle group may burst by one
   * second's worth, at least one run. In `t` seconds, at most that burst plus `ratePerSecond × t` start.
   * @default no limit
   */
  readonly ratePerSecond?: number | undefined;
}

export const FAIRNESS_OPTION_NAMES = [
  'by',
  'maxConcurrent',
  'ratePerSecond',
] as const satisfies readonly (keyof FairnessOptions)[];

export function checkFairness(options: unknown, check: OptionChecker): void {
  if (options === undefined || !check.object('fairness', options, '{ maxConcurrent: 4 }')) return;
  const { by, maxConcurrent, ratePerSecond } = options;
  check.unknownOptions(options, FAIRNESS_OPTION_NAMES, 'fairness.');
  check.function('fairness.by', by, '({ properties }) => properties.tenant');
  check.positiveInteger('fairness.maxConcurrent', maxConcurrent);
  const isRate = typeof ratePerSecond === 'number' && ratePerSecond > 0 && ratePerSecond < Infinity;
  if (ratePerSecond !== undefined && !isRate)
    check.problem(`"fairness.ratePerSecond" must be a finite number above 0, got ${describeValue(ratePerSecond)}`);
  if (maxConcurrent === undefined && ratePerSecond === undefined)
    check.problem('"fairness" has no limit; set "maxConcurrent", "ratePerSecond" or both');
}
