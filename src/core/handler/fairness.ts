// Options that limit one key's or tenant's use of a handler.
import type { Delivery } from './delivery.js';
import { numberRangePredicate, option, type OptionTable } from '../base/option-table.js';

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

export const FAIRNESS_OPTIONS = {
  by: option.function({ hint: '({ properties }) => properties.tenant' }),
  maxConcurrent: option.positiveInteger(),
  ratePerSecond: option.satisfying('a finite number above 0', numberRangePredicate(Number.MIN_VALUE, Number.MAX_VALUE)),
} satisfies OptionTable<FairnessOptions>;

export const fairnessOption = option.nested(
  FAIRNESS_OPTIONS,
  '{ maxConcurrent: 4 }',
  (check, options: FairnessOptions) => {
    if (options.maxConcurrent === undefined && options.ratePerSecond === undefined) {
      check.problem('"fairness" has no limit; set "maxConcurrent", "ratePerSecond" or both');
    }
  },
);
