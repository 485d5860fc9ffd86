// NegativeAckTracker options, defaults and validation.
import type { Backoff } from '../core/outcome/backoff.js';
import { describeValue } from '../core/base/errors.js';
import type { MessageId } from '../core/message/message-id.js';
import { OptionChecker, minutes } from '../core/base/options.js';
import type { Clock } from '../ports/clock.js';

/** @advanced */
export interface NegativeAckTrackerOptions {
  readonly clock: Pick<Clock, 'now' | 'setTimer'>;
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

/** @throws ConfigurationError naming every option that is wrong. */
export function checkOptions(options: NegativeAckTrackerOptions): void {
  const check = new OptionChecker('NegativeAckTracker');
  check.unknownOptions(options, [...REDELIVERY_OPTION_NAMES, 'delayMs', 'onReleased']);
  checkRequestOptions(options, check);
  check.durationMs('delayMs', options.delayMs);
  check.function('onReleased', options.onReleased);
  check.throwIfAny();
}

/** Options shared by the nack and ack timeout trackers. */
export const REDELIVERY_OPTION_NAMES = [
  'clock',
  'redeliver',
  'backoff',
  'random',
  'maxIdsPerRequest',
  'retryRequestMs',
  'onRequestFailed',
  'onBackoffFailed',
] as const satisfies readonly (keyof NegativeAckTrackerOptions)[];

type RedeliveryRequestOptions = Omit<
  Pick<NegativeAckTrackerOptions, (typeof REDELIVERY_OPTION_NAMES)[number]>,
  'clock'
> & {
  readonly clock: Pick<Clock, 'setTimer'>;
};

export function checkRequestOptions(options: RedeliveryRequestOptions, check: OptionChecker): void {
  check.required(options, { clock: 'a Clock', redeliver: 'a function that asks the broker for redelivery' });
  const clock = options.clock as Partial<Clock> | null | undefined;
  if (clock !== undefined && typeof clock?.setTimer !== 'function') {
    check.problem(`"clock" must be a Clock, got ${describeValue(clock)}`);
  }
  check.function('redeliver', options.redeliver);
  check.durationMs('retryRequestMs', options.retryRequestMs);
  check.positiveInteger('maxIdsPerRequest', options.maxIdsPerRequest);
  if ((options.maxIdsPerRequest ?? 0) > MAX_IDS_PER_TICK) {
    check.problem(`"maxIdsPerRequest" must be at most ${MAX_IDS_PER_TICK}, got ${options.maxIdsPerRequest ?? ''}`);
  }
  for (const name of ['backoff', 'random', 'onRequestFailed', 'onBackoffFailed'] as const) {
    check.function(name, options[name]);
  }
  if (options.backoff !== undefined && options.random === undefined) {
    check.problem('"random" is required with "backoff", e.g. Math.random');
  }
}
