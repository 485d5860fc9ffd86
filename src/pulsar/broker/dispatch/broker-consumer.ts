// Broker-side consumer state: permits, unacknowledged entries and limits. Permits count messages but whole entries are
// delivered, so a batch can make them negative (S-11).
import type { AckSet } from '../../../core/client/ack-set.js';
import type { Entry } from '../log/entry.js';
import type { KeySharedSettings } from './key-shared-settings.js';
import { RedeliveryRate } from './redelivery-rate.js';

/** An entry on its way to a client. @advanced */
export interface DeliveredEntry {
  readonly ledgerId: number;
  readonly entryId: number;
  readonly entry: Entry;
  /** Which messages of a batch are still unacknowledged; undefined for all. Valid during the call only. */
  readonly unacked: AckSet | undefined;
  readonly redeliveryCount: number;
}

/** The client's callbacks. The broker calls them asynchronously, never during a call from the client. @advanced */
export interface ConsumerSink {
  deliver(delivered: DeliveredEntry): void;
  /** Failover only: whether this is the active consumer now. */
  activeChanged(active: boolean): void;
  /** The broker closed this consumer (seek, unload) without raising redelivery counts. The client may resubscribe. */
  disconnected(): void;
  /** The topic is terminated and the subscription has no backlog. May be called more than once. */
  endOfTopic?(): void;
  /** A limit on unacknowledged messages was reached or left. Unlike the others, may be called inside a client call. */
  unackedLimit?(scope: 'consumer' | 'subscription', reached: boolean): void;
}

export interface ConsumerSettings {
  readonly name: string;
  /** Lower is served first. */
  readonly priority: number;
  /** The unacked message count at which dispatch stops (S-12), or Infinity for no limit. */
  readonly maxUnacked: number;
  /** The time at which the consumer connects. */
  readonly nowMs: number;
  /** Set only for Key_Shared. */
  readonly keyShared?: KeySharedSettings | undefined;
  /** See `SubscriptionSpec.acceptsAnySchema`. */
  readonly acceptsAnySchema?: boolean | undefined;
}

export class BrokerConsumer {
  readonly name: string;
  readonly priority: number;
  readonly sink: ConsumerSink;
  readonly keyShared: KeySharedSettings | undefined;
  readonly acceptsAnySchema: boolean;
  /** Redeliveries requested by this consumer. */
  readonly redeliveries: RedeliveryRate;
  /** Position of each unacknowledged entry and how many of its messages are unacknowledged. */
  readonly pending = new Map<number, number>();
  /** False once the client or the broker has closed the consumer. */
  connected = true;
  readonly #maxUnacked: number;
  #permits = 0;
  /** Permits received while the consumer is blocked. They take effect when it is unblocked (S-12). */
  #permitsWhileBlocked = 0;
  #unacked = 0;
  #blocked = false;
  #delivered = 0;

  constructor(settings: ConsumerSettings, sink: ConsumerSink) {
    this.name = settings.name;
    this.priority = settings.priority;
    this.#maxUnacked = settings.maxUnacked;
    this.sink = sink;
    this.keyShared = settings.keyShared;
    this.acceptsAnySchema = settings.acceptsAnySchema === true;
    this.redeliveries = new RedeliveryRate(settings.nowMs);
  }

  get permits(): number {
    return this.#permits;
  }

  get unacked(): number {
    return this.#unacked;
  }

  /** Whether the limit on unacknowledged messages stops its deliveries. */
  get blocked(): boolean {
    return this.#blocked;
  }

  /** Messages sent since it connected. */
  get delivered(): number {
    return this.#delivered;
  }

  canReceive(): boolean {
    return this.#permits > 0 && !this.#blocked;
  }

  grantPermits(permits: number): void {
    if (this.#blocked) this.#permitsWhileBlocked += permits;
    else this.#permits += permits;
  }

  send(position: number, delivered: DeliveredEntry): number {
    const messages = delivered.unacked?.count ?? delivered.entry.messageCount;
    this.#permits -= messages;
    this.#delivered += messages;
    this.pending.set(position, messages);
    this.#adjustUnackedCount(messages);
    this.sink.deliver(delivered);
    return messages;
  }

  /** Removes a pending entry and returns its number of unacked messages, or 0 if it was not pending. */
  forget(position: number): number {
    const messages = this.pending.get(position);
    if (messages === undefined) return 0;
    this.pending.delete(position);
    this.#adjustUnackedCount(-messages);
    return messages;
  }

  /** One message of a pending batch was acknowledged. */
  forgetOne(position: number): number {
    const messages = this.pending.get(position) ?? 0;
    // A message that is acknowledged both inside and outside a transaction arrives here twice.
    if (messages === 0) return 0;
    this.pending.set(position, messages - 1);
    this.#adjustUnackedCount(-1);
    return 1;
  }

  forgetAll(): void {
    this.pending.clear();
    this.#adjustUnackedCount(-this.#unacked);
  }

  #adjustUnackedCount(by: number): void {
    this.#unacked += by;
    if (!this.#blocked) {
      this.#blocked = this.#unacked >= this.#maxUnacked;
      if (this.#blocked) this.sink.unackedLimit?.('consumer', true);
    } else if (this.#unacked <= this.#maxUnacked / 2) {
      this.#blocked = false;
      this.#permits += this.#permitsWhileBlocked;
      this.#permitsWhileBlocked = 0;
      this.sink.unackedLimit?.('consumer', false);
    }
  }
}
