// The relay's producers on one topic. A row must keep its producer name, so under a broker's `maxProducersPerTopic` the
// names take turns. The pool halves when it meets that limit, which leaves room for other services.
import { isProducerConflictText } from '../../core/base/broker-texts.js';
import { PulseworkError, TransportError, catchIfPromise } from '../../core/base/errors.js';
import { minutes } from '../../core/base/options.js';
import { PollingLoop } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { Publisher, Transport } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { FirstSubscriptions } from './first-subscriptions.js';
import { ProducerCache, type ProducerRoute } from './producer-cache.js';

/** At this interval, unused producers close and a reduced pool may double again. */
const SWEEP_INTERVAL_MS = minutes(1);
/** While other names wait, a producer sends at most this many rows in a row. */
const MAX_SENDS_PER_TURN = 100;

export interface OutboxProducersDependencies {
  readonly firstSubscriptions?: FirstSubscriptions | undefined;
  readonly transport: Transport;
  readonly calls: TimedCalls;
  readonly clock: Clock;
}

/** The place of one producer name. */
interface Slot {
  readonly name: string;
  /** Replaces the producer if it fails or if a row needs other options. */
  readonly cache: ProducerCache;
  state: 'sending' | 'idle' | 'closing';
  /** The broker counts this producer: it has opened and is not closing. */
  isOpen: boolean;
  sendCount: number;
  wasUsedSinceSweep: boolean;
}

interface Waiter {
  readonly name: string;
  readonly resolve: (slot: Slot) => void;
  readonly reject: (error: Error) => void;
}

export class OutboxProducers {
  readonly #deps: OutboxProducersDependencies;
  readonly #spareName: string;
  readonly #onEmpty: () => void;
  /** The least recently used first. */
  readonly #slots: Map<string, Slot> = new Map();
  readonly #waiters: Set<Waiter> = new Set();
  #maxSlots = Infinity;
  /** Counts the reductions, so that the rejections of one burst halve the pool once. */
  #reductionCount = 0;
  /** The size at which the topic last had room for one more producer. */
  #sizeWithRoom = 1;
  #isCheckingRoom = false;
  readonly #sweeps: PollingLoop;
  #isClosed = false;

  /** @param onEmpty called when the pool has closed itself, because its last producer was unused */
  constructor(deps: OutboxProducersDependencies, spareName: string, onEmpty: () => void) {
    this.#deps = deps;
    this.#spareName = spareName;
    this.#onEmpty = onEmpty;
    this.#sweeps = new PollingLoop(deps.clock, SWEEP_INTERVAL_MS, () => this.#sweep());
    this.#sweeps.start();
  }

  /**
   * Calls `send` once the route's producer is open. Only one call per producer name may be pending.
   * @throws the error that prevented opening it
   */
  async use<T>(route: ProducerRoute, send: (publisher: Publisher, cache: ProducerCache) => Promise<T>): Promise<T> {
    for (;;) {
      const slot = await this.#acquire(route.producerOptions?.producerName ?? '');
      const reductionCount = this.#reductionCount;
      try {
        const publisher = await open(slot.cache, route);
        slot.isOpen = slot.state !== 'closing';
        if (this.#slots.size > this.#sizeWithRoom) void this.#checkRoom(route);
        return await send(publisher, slot.cache);
      } catch (error) {
        const mayRetry = isProducerLimit(error) && (reductionCount < this.#reductionCount || this.#halve());
        void this.#closeSlot(slot);
        if (!mayRetry) throw error;
      } finally {
        if (slot.state === 'sending') this.#release(slot);
      }
    }
  }

  /** Fails the calls that wait for their turn. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#sweeps.close();
    for (const { reject } of this.#waiters) reject(closedError());
    this.#waiters.clear();
    await Promise.all([...this.#slots.values()].map((slot) => this.#closeSlot(slot)));
  }

  #acquire(name: string): Promise<Slot> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw closedError();
      const slot = this.#slots.get(name);
      const keepsTurn = slot?.state === 'idle' && (this.#waiters.size === 0 || slot.sendCount < MAX_SENDS_PER_TURN);
      if (keepsTurn && this.#slots.size <= this.#maxSlots) return resolve(this.#take(slot));
      this.#waiters.add({ name, resolve, reject });
      this.#serveWaiters();
    });
  }

  #take(slot: Slot): Slot {
    this.#slots.delete(slot.name);
    this.#slots.set(slot.name, slot);
    slot.state = 'sending';
    slot.sendCount += 1;
    slot.wasUsedSinceSweep = true;
    return slot;
  }

  #release(slot: Slot): void {
    slot.state = 'idle';
    // The name's next row arrives first, which saves closing and opening a producer.
    if (this.#waiters.size > 0 || this.#slots.size > this.#maxSlots) {
      this.#deps.clock.nextTurn(() => this.#serveWaiters());
    }
  }

  /** Gives the free places to the longest waiters, and closes idle producers for the others. */
  #serveWaiters(): void {
    const { transport, calls } = this.#deps;
    for (const waiter of this.#waiters) {
      const { name } = waiter;
      const own = this.#slots.get(name);
      if (own?.state === 'idle') void this.#closeSlot(own);
      if (own !== undefined || this.#slots.size >= this.#maxSlots) continue;
      this.#waiters.delete(waiter);
      const cache = new ProducerCache(transport, calls, undefined, this.#deps.firstSubscriptions);
      waiter.resolve(this.#take({ name, cache, state: 'idle', isOpen: false, sendCount: 0, wasUsedSinceSweep: true }));
    }
    const staying = [...this.#slots.values()].filter(({ state }) => state !== 'closing');
    const surplus = Math.max(0, staying.length + this.#waiters.size - this.#maxSlots);
    for (const slot of staying.filter(({ state }) => state === 'idle').slice(0, surplus)) void this.#closeSlot(slot);
  }

  /** The place stays taken until the broker has freed it. */
  async #closeSlot(slot: Slot): Promise<void> {
    if (slot.state === 'closing') return;
    slot.state = 'closing';
    slot.isOpen = false;
    await slot.cache.close();
    this.#slots.delete(slot.name);
    this.#serveWaiters();
  }

  /** @returns false if the pool cannot get smaller */
  #halve(): boolean {
    const size = Math.min(this.#slots.size, this.#maxSlots);
    if (this.#slots.size <= 1) return false;
    this.#maxSlots = Math.max(1, Math.floor(size / 2));
    this.#sizeWithRoom = 1;
    this.#reductionCount += 1;
    return true;
  }

  /** A pool that fills the limit exactly is never rejected, so after growing it opens one more producer as a test. */
  async #checkRoom(route: ProducerRoute): Promise<void> {
    if (this.#isCheckingRoom) return;
    this.#isCheckingRoom = true;
    while (!this.#isClosed) {
      const opened = [...this.#slots.values()].filter(({ isOpen }) => isOpen);
      if (opened.length <= this.#sizeWithRoom || opened.length > this.#maxSlots) break;
      const reductionCount = this.#reductionCount;
      const spare = new ProducerCache(this.#deps.transport, this.#deps.calls, undefined, this.#deps.firstSubscriptions);
      const producerOptions = { ...route.producerOptions, producerName: this.#spareName };
      const isFull = await open(spare, { ...route, producerOptions }).then(() => false, isProducerLimit);
      // The spare may have taken the place of a producer that closed meanwhile.
      if (!isFull) this.#sizeWithRoom = Math.max(this.#sizeWithRoom, opened.filter(({ isOpen }) => isOpen).length);
      else if (reductionCount === this.#reductionCount && this.#halve()) this.#serveWaiters();
      await spare.close();
    }
    this.#isCheckingRoom = false;
  }

  #sweep(): void {
    if (this.#slots.size === 0) {
      catchIfPromise(this.close());
      return this.#onEmpty();
    }
    for (const slot of this.#slots.values()) {
      if (slot.state === 'idle' && !slot.wasUsedSinceSweep) void this.#closeSlot(slot);
      slot.wasUsedSinceSweep = false;
    }
    // Other services may have come or gone.
    this.#sizeWithRoom = 1;
    if (this.#waiters.size > 0) this.#maxSlots *= 2;
    this.#serveWaiters();
  }
}

function open(cache: ProducerCache, route: ProducerRoute): Promise<Publisher> {
  return cache.withProducer(
    route,
    (publisher) => Promise.resolve(publisher),
    (error) => {
      throw error;
    },
  );
}

/** The broker uses one code for its limit and for a taken name or topic. The official client omits the broker's text. */
function isProducerLimit(error: unknown): boolean {
  return error instanceof TransportError && error.code === 'PRODUCER_BUSY' && !isProducerConflictText(error.message);
}

function closedError(): PulseworkError {
  return new PulseworkError('ALREADY_CLOSED', 'the outbox relay has stopped');
}
