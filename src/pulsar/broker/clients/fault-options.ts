// Fault injection options of the embedded broker, and their validation.
import { describeValue } from '../../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { MAX_DURATION_MS, OptionChecker, seconds } from '../../../core/base/options.js';

/** Integer milliseconds up to 100 years, or an inclusive range to sample each time. */
export type FaultTime = number | readonly [minMs: number, maxMs: number];

/** How often a fault occurs. A plain number is shorthand for `probability`. */
export interface FaultRule {
  /** The probability per operation, from 0 to 1. @default 1 */
  readonly probability?: number | undefined;
  /** The maximum number of occurrences. With probability 1, the first operations are affected. @default Infinity */
  readonly times?: number | undefined;
}

/** The faults to inject. Omitted faults do not occur. Stored messages are never lost. */
export interface FaultOptions {
  /** The random seed. The same seed and calls produce the same faults. @default 1 */
  readonly seed?: number | undefined;
  /**
   * The affected topics, by short or full name. A partitioned topic includes its partitions.
   * @default all topics, including retry and dead letter topics
   */
  readonly topics?: readonly string[] | undefined;
  /** The subscriptions whose consumers are affected. Does not apply to publishes. @default all */
  readonly subscriptions?: readonly string[] | undefined;
  /**
   * Silently drops a delivery and all later ones on its connection. After `silentMs` the connection closes and
   * unacknowledged messages are redelivered with unchanged counts. @default silentMs 30 s, Pulsar's keep-alive
   * interval
   */
  readonly drop?: number | (FaultRule & { readonly silentMs?: FaultTime | undefined }) | undefined;
  /** Delays a delivery by `ms`. Later deliveries on the connection wait behind it. @default ms 1 to 1,000 */
  readonly delay?: number | (FaultRule & { readonly ms?: FaultTime | undefined }) | undefined;
  /**
   * Delivers a message again after `afterMs` with an unchanged count, even if acknowledged, as after a broker crash.
   * The runtime detects duplicates within `duplicateWindowMs` and handles later ones again. @default afterMs 0
   */
  readonly duplicate?: number | (FaultRule & { readonly afterMs?: FaultTime | undefined }) | undefined;
  /** Disconnects right after a delivery. Unacknowledged messages are redelivered with unchanged counts. */
  readonly disconnect?: number | FaultRule | undefined;
  /**
   * Fails a transport's publish with CONNECTION_LOST before or after the message is stored. Does not affect
   * `broker.publish`. @default stored is chosen at random
   */
  readonly failPublish?: number | (FaultRule & { readonly stored?: boolean | undefined }) | undefined;
  /**
   * Delays an ack receipt by `ms`. The ack fails with CONNECTION_LOST if the connection closes first.
   * @default ms 1 to 1,000
   */
  readonly slowAcknowledge?: number | (FaultRule & { readonly ms?: FaultTime | undefined }) | undefined;
}

export const FAULT_NAMES = ['drop', 'delay', 'duplicate', 'disconnect', 'failPublish', 'slowAcknowledge'] as const;
export type FaultName = (typeof FAULT_NAMES)[number];

export interface ResolvedFault {
  readonly probability: number;
  readonly maxOccurrences: number;
  /** The range of the fault's duration: the silence, the delay or the time until the duplicate. */
  readonly durationRangeMs: readonly [number, number];
  /** For `failPublish`, whether the message is stored despite the failure. Undefined allows both. */
  readonly storesFailedPublish: boolean | undefined;
}

export interface ResolvedFaults {
  readonly seed: number;
  readonly topics: readonly string[] | undefined;
  readonly subscriptions: readonly string[] | undefined;
  readonly faults: ReadonlyMap<FaultName, ResolvedFault>;
}

/** The name and default of each fault's duration option. */
const DURATION_OPTION_BY_FAULT: Readonly<
  Partial<Record<FaultName, { readonly name: string; readonly ms: readonly [number, number] }>>
> = {
  drop: { name: 'silentMs', ms: [seconds(30), seconds(30)] },
  delay: { name: 'ms', ms: [1, seconds(1)] },
  duplicate: { name: 'afterMs', ms: [0, 0] },
  slowAcknowledge: { name: 'ms', ms: [1, seconds(1)] },
};

const nameListOption = option.satisfying(
  'a non-empty array of names',
  (value) =>
    Array.isArray(value) && value.length > 0 && value.every((name) => typeof name === 'string' && name.trim() !== ''),
);

const FAULT_OPTIONS = {
  seed: option.satisfying('an integer', Number.isSafeInteger),
  topics: nameListOption,
  subscriptions: nameListOption,
  drop: option.checkedSeparately(),
  delay: option.checkedSeparately(),
  duplicate: option.checkedSeparately(),
  disconnect: option.checkedSeparately(),
  failPublish: option.checkedSeparately(),
  slowAcknowledge: option.checkedSeparately(),
} satisfies OptionTable<FaultOptions>;

/** @throws ConfigurationError listing every problem. */
export function resolveFaults(options: FaultOptions): ResolvedFaults {
  const check = new OptionChecker('inject');
  const faults = new Map<FaultName, ResolvedFault>();
  if (check.object('options', options, '{ drop: 0.01 }')) {
    checkOptions(FAULT_OPTIONS, options, check);
    for (const name of FAULT_NAMES) {
      const fault = options[name] === undefined ? undefined : resolveFault(name, options[name], check);
      if (fault !== undefined) faults.set(name, fault);
    }
    if (FAULT_NAMES.every((name) => options[name] === undefined)) {
      check.problem(`no fault is configured; set at least one of ${FAULT_NAMES.join(', ')}`);
    }
  }
  check.throwIfAny();
  const { seed = 1, topics, subscriptions } = options;
  return { seed, topics, subscriptions, faults };
}

function resolveFault(name: FaultName, given: unknown, check: OptionChecker): ResolvedFault | undefined {
  const time = DURATION_OPTION_BY_FAULT[name];
  const rule = typeof given === 'number' ? { probability: given } : given;
  if (!check.object(name, rule, 'a probability or { probability, times }')) return undefined;
  const { probability = 1, times = Infinity, stored } = rule;
  const known = ['probability', 'times'];
  if (time !== undefined) known.push(time.name);
  if (name === 'failPublish') known.push('stored');
  check.unknownOptions(rule, known, `${name}.`);
  if (typeof probability !== 'number' || !(probability >= 0 && probability <= 1)) {
    check.problem(`"${name}.probability" must be a number from 0 to 1, got ${describeValue(probability)}`);
  }
  if (times !== Infinity) check.positiveInteger(`${name}.times`, times);
  check.boolean(`${name}.stored`, stored);
  const ms = time === undefined ? [0, 0] : parseDurationRange(rule[time.name] ?? time.ms);
  if (ms === undefined) {
    check.problem(`"${name}.${time?.name}" must be an integer number of milliseconds or a [min, max] range`);
  }
  return { probability, maxOccurrences: times, storesFailedPublish: stored, durationRangeMs: ms } as ResolvedFault;
}

function parseDurationRange(value: unknown): readonly [number, number] | undefined {
  const [least, most, ...rest] = (Array.isArray(value) ? value : [value, value]) as readonly unknown[];
  if (!isInteger(least) || !isInteger(most) || rest.length > 0) return undefined;
  return least >= 0 && least <= most && most <= MAX_DURATION_MS ? [least, most] : undefined;
}

/** Samples are integers, so they could fall outside a range with fractional bounds. */
function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}
