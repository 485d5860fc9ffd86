// Limits the rate of handler runs with a token bucket on the runtime's clock. Runs wait in arrival order.
import { PulseworkError } from '../core/base/errors.js';
import { assertValidOptions, numberRangePredicate, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { TokenRate } from '../core/base/async/token-bucket.js';
import type { Delivery } from '../core/handler/delivery.js';
import { waitToStart } from '../core/handler/start-wait.js';
import type { Outcome } from '../core/outcome/outcome.js';
import type { Clock } from '../ports/clock.js';
import type { Plugin } from '../ports/plugin.js';
import type { BuiltInPluginControl } from '../ports/runtime-view.js';
import { FailoverLimitWarning } from './failover-limit-warning.js';
import { TokenQueue } from './token-queue.js';

export interface RateLimitOptions {
  /** Runs that may start per second, above 0; 0.5 is one every two seconds. */
  readonly perSecond: number;
  /**
   * Runs that may start together after an idle period, 1 or more. In `t` seconds, at most `burst + perSecond × t`
   * start.
   * @default a tenth of `perSecond`, rounded up, which compensates for late timers
   */
  readonly burst?: number | undefined;
  /** `runtime`: all handlers share one limit. `handler`: each has its own. @default 'runtime' */
  readonly by?: 'runtime' | 'handler' | undefined;
  /** Names of the handlers to limit. An unknown name fails startup. @default all */
  readonly handlers?: readonly string[] | undefined;
  /** The plugin's name, for a runtime with several limits. @default 'rate-limit' */
  readonly name?: string | undefined;
}

const RATE_LIMIT_OPTIONS = {
  perSecond: option.satisfying('a finite number above 0', numberRangePredicate(Number.MIN_VALUE, Number.MAX_VALUE), {
    required: 'a number above 0',
  }),
  burst: option.satisfying('a finite number of 1 or more', numberRangePredicate(1, Number.MAX_VALUE)),
  by: option.oneOf(['runtime', 'handler']),
  handlers: option.satisfying('a non-empty array of handler names', isListOfNames),
  name: option.nonEmptyString(),
} satisfies OptionTable<RateLimitOptions>;

/**
 * Creates a plugin that limits how many handler runs start per second.
 *
 * A waiting run occupies a `concurrency` slot, but the wait counts towards neither `timeoutMs` nor `ackTimeoutMs`. A pause
 * or the shutdown deadline stops a waiting run without counting an attempt. Each delivery of a batch needs a token, so a batch
 * can start before it is full.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const plugins = [rateLimit({ perSecond: 50 })];
 */
export function rateLimit(options: RateLimitOptions): Plugin {
  assertValidOptions('rateLimit', RATE_LIMIT_OPTIONS, options, '{ perSecond: 10 }');
  return new RateLimit(options);
}

class RateLimit implements Plugin {
  readonly name: string;
  readonly #rate: TokenRate;
  readonly #isLimitPerHandler: boolean;
  readonly #limitedHandlerNames: ReadonlySet<string> | undefined;
  readonly #queues = new Map<string, TokenQueue>();
  #clock: Clock | undefined;
  #failoverWarning: FailoverLimitWarning | undefined;

  constructor({ perSecond, burst, by, handlers, name }: RateLimitOptions) {
    this.name = name ?? 'rate-limit';
    this.#rate = { perSecond, burst: burst ?? Math.max(1, Math.ceil(perSecond / 10)) };
    this.#isLimitPerHandler = by === 'handler';
    this.#limitedHandlerNames = handlers === undefined ? undefined : new Set(handlers);
  }

  onStart(runtime: BuiltInPluginControl): void {
    this.#clock = runtime.clock;
    const limited = runtime
      .subscriptionsUnder?.(this)
      .filter(({ name }) => this.#limitedHandlerNames?.has(name) !== false);
    this.#failoverWarning = new FailoverLimitWarning(this.name, limited ?? [], runtime.logger);
    this.#failoverWarning.checkTopics(this.#isLimitPerHandler);
    const known = runtime.handlers().map(({ name }) => name);
    const missing = [...(this.#limitedHandlerNames ?? [])].filter((handler) => !known.includes(handler));
    if (missing.length === 0) return;
    const check = new OptionChecker('rateLimit');
    check.problem(
      `no handler is named ${missing.map((m) => JSON.stringify(m)).join(', ')}; the handlers are ${known.join(', ')}`,
    );
    check.throwIfAny();
  }

  aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Outcome | Promise<Outcome> {
    if (this.#limitedHandlerNames?.has(delivery.handler) === false) return next();
    this.#failoverWarning?.checkPartition(delivery);
    const queue = this.#queueFor(delivery.handler);
    return queue.tryTake(delivery) ? next() : waitToStart(delivery, queue.take(delivery)).then(next);
  }

  /** The token is only reserved, because a duplicate does not use it, and the limit applies to the handler's start. */
  async aroundEffects(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    if (this.#limitedHandlerNames?.has(delivery.handler) === false) return next();
    const queue = this.#queueFor(delivery.handler);
    if (!queue.tryReserve(delivery)) await waitToStart(delivery, queue.reserve(delivery));
    try {
      return await next();
    } finally {
      queue.cancelReservation(delivery);
    }
  }

  onClose(): void {
    for (const queue of this.#queues.values()) queue.close();
    this.#queues.clear();
  }

  #queueFor(handler: string): TokenQueue {
    const key = this.#isLimitPerHandler ? handler : '';
    const known = this.#queues.get(key);
    if (known !== undefined) return known;
    if (this.#clock === undefined) {
      throw new PulseworkError('ILLEGAL_STATE', `plugin ${JSON.stringify(this.name)} has not started`);
    }
    const made = new TokenQueue(this.#rate, this.#clock);
    this.#queues.set(key, made);
    return made;
  }
}

function isListOfNames(value: unknown): boolean {
  return Array.isArray(value) && value.length > 0 && value.every((name) => typeof name === 'string' && name !== '');
}
