// A simulated, ordered connection to one consumer. Injected faults can delay, drop or duplicate its traffic.
import type { EntryPosition } from '../../core/message/message-id.js';
import type { Clock, Timer } from '../../ports/clock.js';
import { AckSet } from '../../core/client/ack-set.js';
import type { BrokerConsumer, ConsumerSink, DeliveredEntry } from '../dispatch/broker-consumer.js';
import { injectedLoss, type BrokerFaults, type ConnectionPlace } from './broker-faults.js';
import type { Stored } from '../log/broker-store.js';

export interface ConnectionParts {
  readonly place: ConnectionPlace;
  readonly faults: BrokerFaults;
  readonly clock: Clock;
  /** Defers `run` to the broker's next turn, so that a running dispatch does not lose its consumer. */
  readonly later: (run: () => void) => void;
}

/** Delayed traffic and its earliest arrival time. */
interface Late {
  readonly dueMs: number;
  readonly arrive: () => void;
}

export class ConsumerConnection implements ConsumerSink {
  readonly #sink: ConsumerSink;
  readonly #parts: ConnectionParts;
  /** The broker-side consumer and its disconnect callback, set by `opened`. */
  #consumer: BrokerConsumer | undefined;
  #disconnect: () => void = () => undefined;
  /** Delayed deliveries in dispatch order. Due times never decrease. */
  readonly #late: Late[] = [];
  #timer: Timer | undefined;
  /** All other timers. They are cancelled when the connection closes. */
  readonly #timers = new Set<Timer>();
  /** Whether the connection silently drops deliveries. */
  #silent = false;
  /** Entries, by `ledger:entry`, that the client returned with an ordered nack while duplicates are in flight. */
  readonly #returned = new Set<string>();
  /** Pending receipts, which fail if the connection is lost. */
  readonly #receipts = new Set<() => void>();

  constructor(sink: ConsumerSink, parts: ConnectionParts) {
    this.#sink = sink;
    this.#parts = parts;
  }

  /** @param disconnect Removes the consumer and requeues its messages without raising their redelivery counts. */
  opened(consumer: BrokerConsumer, disconnect: () => void): void {
    this.#consumer = consumer;
    this.#disconnect = disconnect;
  }

  /**
   * Suppresses duplicates of entries returned with an ordered nack until the broker redelivers them in order. The
   * client treats a redelivery as proof that no earlier message is waiting (K-46).
   */
  gaveBack(ids: readonly EntryPosition[]): void {
    if (!this.#parts.faults.none || this.#timers.size > 0) for (const id of ids) this.#returned.add(keyOf(id));
  }

  deliver(delivered: DeliveredEntry): void {
    if (this.#silent) return;
    const { faults, place } = this.#parts;
    const fate = faults.none ? undefined : faults.ofDelivery(place);
    if (fate === undefined && this.#late.length === 0) return this.#handOver(delivered);
    if (fate?.silentMs !== undefined) return this.#loseFromNowOn(fate.silentMs);
    const kept = copyDelivery(delivered);
    this.#pass(fate?.delayMs ?? 0, () => {
      this.#handOver(kept);
      for (const ms of fate?.copiesAfterMs ?? []) this.#copyAfter(ms, kept);
    });
    if (fate?.disconnects === true) this.#pass(0, () => this.#loseFromNowOn(0));
  }

  activeChanged(active: boolean): void {
    if (!this.#silent) this.#pass(0, () => this.#sink.activeChanged(active));
  }

  endOfTopic(): void {
    if (!this.#silent) this.#pass(0, () => this.#sink.endOfTopic?.());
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
    this.#silent = true;
    this.#late.length = 0;
    this.#timer?.cancel();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    for (const fail of this.#receipts) fail();
    this.#receipts.clear();
  }

  /** Applies injected faults to an ack receipt. */
  receipt(stored: Stored): Stored {
    const { faults, place } = this.#parts;
    const lateMs = faults.none ? 0 : faults.ofReceipt(place);
    if (lateMs === 0) return stored;
    return new Promise<void>((resolve, reject) => {
      const fail = (): void => reject(injectedLoss('acknowledging'));
      this.#receipts.add(fail);
      this.#after(lateMs, () => {
        this.#receipts.delete(fail);
        resolve(stored);
      });
    });
  }

  #handOver(delivered: DeliveredEntry): void {
    if (this.#returned.size > 0) this.#returned.delete(keyOf(delivered));
    this.#sink.deliver(delivered);
  }

  /** Delivers after `delayMs`, without overtaking earlier delayed deliveries. */
  #pass(delayMs: number, arrive: () => void): void {
    if (delayMs === 0 && this.#late.length === 0) return arrive();
    const dueMs = Math.max(this.#parts.clock.now() + delayMs, this.#late.at(-1)?.dueMs ?? 0);
    this.#late.push({ dueMs, arrive });
    if (this.#late.length === 1) this.#waitFor(dueMs);
  }

  #waitFor(dueMs: number): void {
    const { clock } = this.#parts;
    this.#timer = clock.setTimer(dueMs - clock.now(), () => this.#arrive());
  }

  #arrive(): void {
    const { clock } = this.#parts;
    while (!this.#silent && this.#consumer?.connected === true) {
      const [next] = this.#late;
      if (next === undefined) return;
      if (next.dueMs > clock.now()) return this.#waitFor(next.dueMs);
      next.arrive();
      this.#late.shift();
    }
  }

  #loseFromNowOn(silentMs: number): void {
    this.#silent = true;
    this.#late.length = 0;
    this.#timer?.cancel();
    const { later } = this.#parts;
    if (silentMs === 0) later(() => this.#cut());
    else this.#after(silentMs, () => later(() => this.#cut()));
  }

  #after(ms: number, run: () => void): void {
    const timer = this.#parts.clock.setTimer(ms, () => {
      this.#timers.delete(timer);
      run();
    });
    this.#timers.add(timer);
  }

  #cut(): void {
    if (this.#consumer?.connected !== true) return;
    this.#disconnect();
    this.disconnected();
  }

  #copyAfter(ms: number, delivered: DeliveredEntry): void {
    const arrive = (): void => {
      if (this.#silent || this.#consumer?.connected !== true || this.#returned.has(keyOf(delivered))) return;
      // A duplicate consumes permits, because the client counts it like any other delivery.
      this.#consumer.grant(-(delivered.unacked?.count ?? delivered.entry.messageCount));
      this.#sink.deliver(delivered);
    };
    if (ms === 0) this.#parts.later(arrive);
    else this.#after(ms, arrive);
  }
}

function keyOf({ ledgerId, entryId }: Pick<EntryPosition, 'ledgerId' | 'entryId'>): string {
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
