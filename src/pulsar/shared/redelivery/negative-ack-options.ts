// NegativeAckTracker options, defaults and validation.
import type { Backoff } from '../../../core/outcome/backoff.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { checkOptionsArgument, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker, minutes } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';

/** @advanced */
export interface NegativeAckTrackerOptions {
  /** The source of time and timers, usually `systemClock`. */
  readonly clock: Pick<Clock, 'now' | 'setTimer'> & Partial<Pick<Clock, 'elapsedMs'>>;
  /**
   * Requests redelivery of whole entries, with one id each. `batchIndex` is -1 if several messages of the entry
   * were held. Resolve once the request is sent. A rejection means that nothing was sent; the tracker retries after
   * `retryRequestMs`. To postpone an entry, for example while another message of its batch is running, omit it from the
   * request and call `add` for it.
   */
  readonly redeliver: (ids: readonly MessageId[]) => Promise<void>;
  /**
   * The delay in milliseconds if there is no `backoff` or the redelivery count is unknown. May be 0.
   * @default 60 seconds, as other Pulsar clients
   */
  readonly delayMs?: number | undefined;
  /** The wait by redelivery count, called once per negative acknowledgement. @default none: always `delayMs` */
  readonly backoff?: Backoff | undefined;
  /** Numbers in [0, 1) for the jitter of `backoff`; required with it, e.g. `Math.random`. */
  readonly random?: (() => number) | undefined;
  /** Ids in one request, at most 1,000, as the Java client splits them. @default 1000 */
  readonly maxIdsPerRequest?: number | undefined;
  /** Milliseconds until a request that failed is made again. @default 500 */
  readonly retryRequestMs?: number | undefined;
  /** Called after a request succeeds and its entries are released. @default none */
  readonly onReleased?: (() => void) | undefined;
  /** Called for each failed request. Throwing causes an unhandled rejection. @default none */
  readonly onRequestFailed?: ((error: Error, ids: readonly MessageId[]) => void) | undefined;
  /** Called if `backoff` throws or returns an invalid delay. `delayMs` is used instead. @default none */
  readonly onBackoffFailed?: ((error: Error) => void) | undefined;
}

export const NEGATIVE_ACK_TRACKER_DEFAULTS = {
  delayMs: minutes(1),
  maxIdsPerRequest: 1_000,
  retryRequestMs: 500,
} as const;

/** Limits work per event loop turn, so that many due entries do not starve I/O. */
export const MAX_IDS_PER_TICK = 1_000;

/** The options that both trackers have. */
export const REDELIVERY_REQUEST_OPTIONS = {
  clock: option.satisfying('a Clock', (clock) => typeof (clock as Partial<Clock> | null)?.setTimer === 'function', {
    required: 'a Clock',
  }),
  redeliver: option.function({ required: 'a function that asks the broker for redelivery' }),
  backoff: option.function(),
  random: option.function(),
  maxIdsPerRequest: option.positiveInteger(),
  retryRequestMs: option.durationMs(),
  onRequestFailed: option.function(),
  onBackoffFailed: option.function(),
};

const NEGATIVE_ACK_TRACKER_OPTIONS = {
  ...REDELIVERY_REQUEST_OPTIONS,
  delayMs: option.durationMs(),
  onReleased: option.function(),
} satisfies OptionTable<NegativeAckTrackerOptions>;

/** @throws ConfigurationError naming every option that is wrong. */
export function checkOptions(options: NegativeAckTrackerOptions): void {
  const check = new OptionChecker('NegativeAckTracker');
  checkOptionsArgument(NEGATIVE_ACK_TRACKER_OPTIONS, options, check);
  checkRequestOptions(options, check);
  check.throwIfAny();
}

/** Checks the rules that `REDELIVERY_REQUEST_OPTIONS` leaves out. */
export function checkRequestOptions(
  options: Pick<NegativeAckTrackerOptions, 'maxIdsPerRequest' | 'backoff' | 'random'>,
  check: OptionChecker,
): void {
  if ((options.maxIdsPerRequest ?? 0) > MAX_IDS_PER_TICK) {
    check.problem(`"maxIdsPerRequest" must be at most ${MAX_IDS_PER_TICK}, got ${options.maxIdsPerRequest ?? ''}`);
  }
  if (options.backoff !== undefined && options.random === undefined) {
    check.problem('"random" is required with "backoff", e.g. Math.random');
  }
}
