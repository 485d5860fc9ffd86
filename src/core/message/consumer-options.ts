// Pulsar consumer settings of a handler, and their validation.
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';

export interface ConsumerOptions {
  /** Shown in the broker's statistics. Failover orders consumers by it. @default unique per handler and process */
  readonly consumerName?: string | undefined;
  /** The broker prefers consumers with a lower number, on Shared and on partitioned Failover topics. @default 0 */
  readonly priorityLevel?: number | undefined;
  /** Stored with the subscription, unless it already has properties. @default none */
  readonly subscriptionProperties?: Readonly<Record<string, string>> | undefined;
  /** Reads only the latest message per key from the compacted part of a topic. Exclusive and Failover only. @default false */
  readonly readCompacted?: boolean | undefined;
  /** Replicates the subscription's position to the other clusters of the namespace. @default false */
  readonly replicateSubscriptionState?: boolean | undefined;
  /** The key hashes that this consumer owns, from 0 to 65,535 inclusive. Key_Shared only. @default assigned by the broker */
  readonly stickyRanges?: readonly { readonly start: number; readonly end: number }[] | undefined;
}

export const CONSUMER_OPTION_NAMES: readonly (keyof ConsumerOptions)[] = [
  'consumerName',
  'priorityLevel',
  'subscriptionProperties',
  'readCompacted',
  'replicateSubscriptionState',
  'stickyRanges',
];

const MAX_KEY_HASH = 65_535;

/** Validates the known fields. @param type the subscription type. */
export function checkConsumerFields(
  options: { readonly [K in keyof ConsumerOptions]?: unknown },
  type: unknown,
  check: OptionChecker,
  prefix = '',
): void {
  const { priorityLevel, subscriptionProperties: properties, readCompacted, stickyRanges } = options;
  check.nonEmptyString(`${prefix}consumerName`, options.consumerName);
  if (priorityLevel !== undefined && !isIntegerIn(priorityLevel, 0, 2 ** 31 - 1))
    check.problem(
      `"${prefix}priorityLevel" must be a non-negative 32-bit integer, got ${describeValue(priorityLevel)}`,
    );
  const hasProperties = properties !== undefined && check.object(`${prefix}subscriptionProperties`, properties);
  if (hasProperties && Object.values(properties).some((value) => typeof value !== 'string'))
    check.problem(`the values of "${prefix}subscriptionProperties" must be strings`);
  check.boolean(`${prefix}replicateSubscriptionState`, options.replicateSubscriptionState);
  check.boolean(`${prefix}readCompacted`, readCompacted);
  if (readCompacted === true && type !== 'exclusive' && type !== 'failover')
    check.problem(`"${prefix}readCompacted" requires the type "exclusive" or "failover"`);
  if (stickyRanges === undefined) return;
  if (type !== 'key-shared') check.problem(`"${prefix}stickyRanges" requires the type "key-shared"`);
  if (!areDisjointRanges(stickyRanges))
    check.problem(
      `"${prefix}stickyRanges" must be a non-empty array of { start, end } from 0 to ${MAX_KEY_HASH} that do not overlap`,
    );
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
