// Warns once if a `rateLimit` on Failover subscriptions is not a total limit. The broker chooses an active worker for each
// topic and partition, and each of those workers allows the full rate.
import type { Delivery } from '../core/handler/delivery.js';
import type { SubscriptionSpec } from '../core/message/subscription-spec.js';
import type { Logger } from '../ports/logger.js';

interface LimitedHandler {
  readonly name: string;
  readonly spec: SubscriptionSpec;
}

export class FailoverLimitWarning {
  readonly #plugin: string;
  readonly #logger: Logger;
  /** Empty after the warning. */
  #handlers: readonly LimitedHandler[];

  constructor(plugin: string, limited: readonly LimitedHandler[], logger: Logger) {
    this.#plugin = plugin;
    this.#logger = logger;
    this.#handlers = limited.filter(({ spec }) => spec.type === 'failover');
  }

  checkTopics(isLimitPerHandler: boolean): void {
    const isShared = !isLimitPerHandler && this.#handlers.length > 1;
    this.#warnOf(this.#handlers.filter(({ spec }) => isShared || spec.topics.length > 1 || spec.pattern !== undefined));
  }

  /** Partitions are unknown at the start, and can be added later. */
  checkPartition({ id, handler }: Delivery): void {
    if (id.partition > 0 && this.#handlers.length > 0) {
      this.#warnOf(this.#handlers.filter(({ name }) => name === handler));
    }
  }

  #warnOf(handlers: readonly LimitedHandler[]): void {
    if (handlers.length === 0) return;
    this.#handlers = [];
    this.#logger.warn(
      'one rateLimit covers several Failover topics or partitions, and each active worker allows the full rate; ' +
        'for a total limit, see "Share a provider\'s limit" in the fairness guide',
      { plugin: this.#plugin, handlers: handlers.map(({ name }) => name).join(', ') },
    );
  }
}
