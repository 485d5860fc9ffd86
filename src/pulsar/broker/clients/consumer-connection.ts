// A simulated, ordered connection to one consumer. Injected faults can delay, drop or duplicate its traffic.
import { catchIfPromise } from '../../../core/base/errors.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import { AckSet } from '../../../core/client/ack-set.js';
import type { BrokerConsumer, ConsumerSink, DeliveredEntry } from '../dispatch/broker-consumer.js';
import { injectedConnectionLoss, type BrokerFaults, type TopicAndSubscription } from './broker-faults.js';
import type { Stored } from '../../../ports/broker-store.js';

export interface ConnectionDependencies {
  readonly target: TopicAndSubscription;
  readonly faults: BrokerFaults;
  readonly clock: Clock;
  /** Defers `run` to the broker's next turn, so that a running dispatch does not lose its consumer. */
  readonly defer: (run: () => void) => void;
}

/** Delayed traffic and its earliest arrival time. */
interface DelayedDelivery {
  readonly dueMs: number;
  readonly deliver: () => void;
}

export class ConsumerConnection implements ConsumerSink {
  readonly #sink: ConsumerSink;
  readonly #deps: ConnectionDependencies;
  /** The broker-side consumer and its disconnect callback, set by `opened`. */
  #consumer: BrokerConsumer | undefined;
  #disconnect: () => void = () => undefined;
  /** Delayed deliveries in dispatch order. Due times never decrease. */
  readonly #delayedDeliveries: DelayedDelivery[] = [];
  readonly #nextDelayedDelivery: Alarm;
  /** All other timers. They are cancelled when the connection closes. */
  readonly #faultTimers = new Set<Timer>();
  /** Whether the connection silently drops deliveries. */
  #isDroppingDeliveries = false;
  /** Entries, by `ledger:entry`, that the client returned with an ordered nack while duplicates are in flight. */
  readonly #nackedEntryKeys = new Set<string>();
  /** Pending receipts, which fail if the connection is lost. */
  readonly #failReceiptCallbacks = new Set<() => void>();

  constructor(sink: ConsumerSink, deps: ConnectionDependencies) {
    this.#sink = sink;
    this.#deps = deps;
    this.#nextDelayedDelivery = new Alarm(deps.clock, () => this.#deliverDue());
  }

  /** @param disconnect Removes the consumer and requeues its messages without raising their redelivery counts. */
  opened(consumer: BrokerConsumer, disconnect: () => void): void {
    this.#consumer = consumer;
    this.#disconnect = disconnect;
  }

  /**
   * Suppresses duplicates of entries returned with an ordered nack until the broker redelivers them in order. The
   * client treats a redelivery as proof that no earlier message is waiting.
   */
  onOrderedNack(ids: readonly EntryPosition[]): void {
    if (!this.#deps.faults.none || this.#faultTimers.size > 0) {
      for (const id of ids) this.#nackedEntryKeys.add(entryKey(id));
    }
  }

  deliver(delivered: DeliveredEntry): void {
    if (this.#isDroppingDeliveries) return;
    const { faults, target } = this.#deps;
    const drawn = faults.none ? undefined : faults.drawDeliveryFaults(target);
    if (drawn === undefined && this.#delayedDeliveries.length === 0) return this.#deliverToSink(delivered);
    if (drawn?.silentMs !== undefined) return this.#startDroppingDeliveries(drawn.silentMs);
    const original = copyDelivery(delivered);
    this.#deliverAfter(drawn?.delayMs ?? 0, () => {
      this.#deliverToSink(original);
      for (const ms of drawn?.copiesAfterMs ?? []) this.#deliverDuplicateAfter(ms, original);
    });
    if (drawn?.disconnects === true) this.#deliverAfter(0, () => this.#startDroppingDeliveries(0));
  }

  activeChanged(active: boolean): void {
    if (!this.#isDroppingDeliveries) this.#deliverAfter(0, () => this.#sink.activeChanged(active));
  }

  endOfTopic(): void {
    if (!this.#isDroppingDeliveries) this.#deliverAfter(0, () => this.#sink.endOfTopic?.());
  }

  unackedLimit(scope: 'consumer' | 'subscription', reached: boolean): void {
    this.#sink.unackedLimit?.(scope, reached);
  }

  disconnected(): void {
    this.closed();
    this.#sink.disconnected();
  }

  /** Stops deliveries and cancels timers, so that they do not keep the process alive. */
  closed(): void {
    this.#isDroppingDeliveries = true;
    this.#delayedDeliveries.length = 0;
    this.#nextDelayedDelivery.cancel();
    for (const timer of this.#faultTimers) timer.cancel();
    this.#faultTimers.clear();
    for (const fail of this.#failReceiptCallbacks) fail();
    this.#failReceiptCallbacks.clear();
  }

  /** Applies injected faults to an ack receipt. */
  receipt(stored: Stored): Stored {
    const { faults, target } = this.#deps;
    const lateMs = faults.none ? 0 : faults.drawReceiptDelay(target);
    if (lateMs === 0) return stored;
    // A failure reaches the caller only with the late receipt.
    catchIfPromise(stored);
    return new Promise<void>((resolve, reject) => {
      const fail = (): void => reject(injectedConnectionLoss('acknowledging'));
      this.#failReceiptCallbacks.add(fail);
      this.#setFaultTimer(lateMs, () => {
        this.#failReceiptCallbacks.delete(fail);
        resolve(stored);
      });
    });
  }

  #deliverToSink(delivered: DeliveredEntry): void {
    if (this.#nackedEntryKeys.size > 0) this.#nackedEntryKeys.delete(entryKey(delivered));
    this.#sink.deliver(delivered);
  }

  /** Delivers after `delayMs`, without overtaking earlier delayed deliveries. */
  #deliverAfter(delayMs: number, arrive: () => void): void {
    if (delayMs === 0 && this.#delayedDeliveries.length === 0) return arrive();
    const dueMs = Math.max(this.#deps.clock.now() + delayMs, this.#delayedDeliveries.at(-1)?.dueMs ?? 0);
    this.#delayedDeliveries.push({ dueMs, deliver: arrive });
    if (this.#delayedDeliveries.length === 1) this.#nextDelayedDelivery.set(dueMs - this.#deps.clock.now());
  }

  #deliverDue(): void {
    const { clock } = this.#deps;
    while (!this.#isDroppingDeliveries && this.#consumer?.connected === true) {
      const [next] = this.#delayedDeliveries;
      if (next === undefined) return;
      if (next.dueMs > clock.now()) return this.#nextDelayedDelivery.set(next.dueMs - clock.now());
      next.deliver();
      this.#delayedDeliveries.shift();
    }
  }

  #startDroppingDeliveries(silentMs: number): void {
    this.#isDroppingDeliveries = true;
    this.#delayedDeliveries.length = 0;
    this.#nextDelayedDelivery.cancel();
    const { defer } = this.#deps;
    if (silentMs === 0) defer(() => this.#dropConnection());
    else this.#setFaultTimer(silentMs, () => defer(() => this.#dropConnection()));
  }

  #setFaultTimer(ms: number, run: () => void): void {
    const timer = this.#deps.clock.setTimer(ms, () => {
      this.#faultTimers.delete(timer);
      run();
    });
    this.#faultTimers.add(timer);
  }

  #dropConnection(): void {
    if (this.#consumer?.connected !== true) return;
    this.#disconnect();
    this.disconnected();
  }

  #deliverDuplicateAfter(ms: number, delivered: DeliveredEntry): void {
    const arrive = (): void => {
      if (
        this.#isDroppingDeliveries ||
        this.#consumer?.connected !== true ||
        this.#nackedEntryKeys.has(entryKey(delivered))
      ) {
        return;
      }
      // A duplicate consumes permits, because the client counts it like any other delivery.
      this.#consumer.grantPermits(-(delivered.unacked?.count ?? delivered.entry.messageCount));
      this.#sink.deliver(delivered);
    };
    if (ms === 0) this.#deps.defer(arrive);
    else this.#setFaultTimer(ms, arrive);
  }
}

function entryKey({ ledgerId, entryId }: Pick<EntryPosition, 'ledgerId' | 'entryId'>): string {
  return `${ledgerId}:${entryId}`;
}

/** Copies a delivery, because the broker's object is valid only during the call. */
function copyDelivery(delivered: DeliveredEntry): DeliveredEntry {
  const { unacked, entry } = delivered;
  if (unacked === undefined) return { ...delivered };
  const copy = new AckSet(entry.messageCount);
  for (let index = 0; index < entry.messageCount; index++) if (!unacked.has(index)) copy.clear(index);
  return { ...delivered, unacked: copy };
}
