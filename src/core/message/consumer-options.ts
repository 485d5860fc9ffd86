// Pulsar consumer settings of a handler, and their validation.
import { checkKnownOptionValues, option, optionNames, type OptionTable } from '../base/option-table.js';
import type { OptionChecker } from '../base/options.js';

export interface ConsumerOptions {
  /** Shown in the broker's statistics. Failover orders consumers by it. @default unique per handler and process */
  readonly consumerName?: string | undefined;
  /** The broker prefers consumers with a lower number, on Shared and on partitioned Failover topics. @default 0 */
  readonly priorityLevel?: number | undefined;
  /** Stored with the subscription, unless it already has properties. @default none */
  readonly subscriptionProperties?: Readonly<Record<string, string>> | undefined;
  /**
   * Reads only the latest message per key from the compacted part of a topic. Exclusive and Failover only. With
   * `concurrency` above 1, it implies `ordering: 'key'`. Without `ordering`, a retry is skipped once a newer value of
   * its key has succeeded.
   * @default false
   */
  readonly readCompacted?: boolean | undefined;
  /**
   * Replicates the subscription's position to the other clusters of the namespace.
   * @default for a handler, the runtime's `replicateSubscriptionState`; otherwise false
   */
  readonly replicateSubscriptionState?: boolean | undefined;
  /** The key hashes that this consumer owns, from 0 to 65,535 inclusive. Key_Shared only. @default assigned by the broker */
  readonly stickyRanges?: readonly { readonly start: number; readonly end: number }[] | undefined;
}

const MAX_KEY_HASH = 65_535;

export const CONSUMER_OPTIONS = {
  consumerName: option.nonEmptyString(),
  priorityLevel: option.satisfying('a non-negative 32-bit integer', (value) => isIntegerIn(value, 0, 2 ** 31 - 1)),
  subscriptionProperties: option.custom((check, name, value) => {
    if (check.object(name, value) && Object.values(value).some((each) => typeof each !== 'string')) {
      check.problem(`the values of "${name}" must be strings`);
    }
  }),
  readCompacted: option.boolean(),
  replicateSubscriptionState: option.boolean(),
  stickyRanges: option.custom((check, name, value) => {
    const rule = `a non-empty array of { start, end } from 0 to ${MAX_KEY_HASH} that do not overlap`;
    if (!areDisjointRanges(value)) check.problem(`"${name}" must be ${rule}`);
  }),
} satisfies OptionTable<ConsumerOptions>;

export const CONSUMER_OPTION_NAMES = optionNames(CONSUMER_OPTIONS);

/** Validates the known fields. @param type the subscription type. */
export function checkConsumerFields(
  options: { readonly [K in keyof ConsumerOptions]?: unknown },
  type: unknown,
  check: OptionChecker,
  prefix = '',
): void {
  if (options.readCompacted === true && type !== 'exclusive' && type !== 'failover') {
    check.problem(`"${prefix}readCompacted" requires the type "exclusive" or "failover"`);
  }
  if (options.stickyRanges !== undefined && type !== 'key-shared') {
    check.problem(`"${prefix}stickyRanges" requires the type "key-shared"`);
  }
  checkKnownOptionValues(CONSUMER_OPTIONS, options, check, prefix);
}

function areDisjointRanges(ranges: unknown): boolean {
  if (!Array.isArray(ranges) || ranges.length === 0) return false;
  const sorted = ranges
    .map((range: object): { start?: unknown; end?: unknown } => ({ ...range }))
    .sort((a, b) => Number(a.start) - Number(b.start));
  let free = 0;
  for (const { start, end } of sorted) {
    if (!isIntegerIn(start, free, MAX_KEY_HASH) || !isIntegerIn(end, start, MAX_KEY_HASH)) return false;
    free = end + 1;
  }
  return true;
}

function isIntegerIn(value: unknown, min: number, max: number): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max;
}
