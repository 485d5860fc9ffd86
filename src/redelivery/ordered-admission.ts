// Per-key ordering for applications with their own message queues (PIP-493). They ask for admission just before
// handling each message.
import { EntryMap } from '../core/client/entry-map.js';
import type { ReceivedMessage } from '../core/message/message.js';
import { compareMessageIds, type MessageId } from '../core/message/message-id.js';
import { orderKeyOf } from '../core/message/message-key.js';

/**
 * Why a message was returned. This is for logging; discard the message in every case.
 * - `key-awaiting-retry`: this or an earlier message of the key failed and awaits redelivery.
 * - `earlier-message-unresolved`: an earlier message is unacknowledged, or this one is already being handled.
 * - `superseded-connection`: its connection was replaced, so all unacknowledged messages are redelivered.
 */
export type ReturnReason = 'key-awaiting-retry' | 'earlier-message-unresolved' | 'superseded-connection';

/**
 * Whether a message may be handled.
 * - `admitted`: it is the earliest unacknowledged message of its key.
 * - `admitted-without-guarantee`: it has no key, or the broker does not preserve order.
 * - `returned`: the broker will resend it with the same redelivery count. Discard it without an ack or nack.
 */
export type Admission =
  | { readonly outcome: 'admitted' }
  | { readonly outcome: 'admitted-without-guarantee' }
  | { readonly outcome: 'returned'; readonly reason: ReturnReason };

export interface OrderedAdmissionOptions {
  /**
   * Returns the whole entry to the broker without raising its redelivery count. Called from `acquire`, once per entry.
   * Must not throw.
   */
  readonly giveBack: (message: ReceivedMessage) => void;
}

/** An unacknowledged message's position in its key's order, kept even while the broker has the message. */
interface Place {
  readonly id: MessageId;
  readonly order: KeyOrder;
  /** Undefined while this consumer has no copy. */
  copy: Copy | undefined;
  awaitsRetry: boolean;
  /** Whether this message keeps the key's state alive. */
  isHeld: boolean;
  /** Sequence number of the nack or return. `Infinity` until the broker is notified. */
  leftAt: number;
}

/** One arrival of a message. */
interface Copy {
  readonly place: Place;
  answer: Admission | undefined;
}

interface KeyOrder {
  readonly key: string;
  readonly link: Link;
  /** By position. */
  readonly places: Place[];
  /** Number of places with `isHeld` set. */
  held: number;
}

/** A topic's state on its current connection. */
interface Link {
  readonly connection: number;
  readonly keepsOrder: boolean;
  readonly keys: Map<string, KeyOrder>;
}

const ADMITTED: Admission = { outcome: 'admitted' };
const WITHOUT_GUARANTEE: Admission = { outcome: 'admitted-without-guarantee' };
const SUPERSEDED: Admission = { outcome: 'returned', reason: 'superseded-connection' };
const AWAITING_RETRY: Admission = { outcome: 'returned', reason: 'key-awaiting-retry' };
const UNRESOLVED: Admission = { outcome: 'returned', reason: 'earlier-message-unresolved' };

/**
 * Admits a message once all earlier messages of its key, by ledger, entry and batch index, are acknowledged (K-51).
 * Report every message event to it, starting with the first arrival. A key is forgotten when it has no local copies and
 * no pending retries. State never expires, so messages may be queued indefinitely.
 *
 * Order is guaranteed if the application acquires, handles and settles each key's messages in arrival order, and the
 * broker preserves key order after failures.
 */
export class OrderedAdmission {
  readonly #giveBack: OrderedAdmissionOptions['giveBack'];
  readonly #links = new Map<string, Link>();
  /** Places by entry, in arrival order, which is usually also the order of removal. */
  readonly #entries = new EntryMap<Place[]>();
  /** Distinguishes deliveries of the same message by object identity. */
  readonly #copies = new WeakMap<object, Copy>();
  #left = 0;

  constructor(options: OrderedAdmissionOptions) {
    this.#giveBack = options.giveBack;
  }

  /** Number of tracked messages. */
  get size(): number {
    return this.#entries.values().reduce((size, places) => size + places.length, 0);
  }

  /** Whether nothing is tracked. */
  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /**
   * Records the topic's current connection and supersedes copies from earlier ones.
   * @param connection matches `ReceivedMessage.connection`.
   * @param keepsOrder whether the broker preserves key order after a failure.
   */
  connected(topic: string, connection: number, keepsOrder: boolean): void {
    if (this.#links.get(topic)?.connection === connection) return;
    this.connectionLost(topic);
    this.#links.set(topic, { connection, keepsOrder, keys: new Map() });
  }

  /** Supersedes the topic's local copies, because the broker resends everything in order. */
  connectionLost(topic: string): void {
    for (const order of this.#links.get(topic)?.keys.values() ?? []) this.#forget(order);
    this.#links.delete(topic);
  }

  /** Records the messages of one entry. Known messages missing from it were acknowledged elsewhere. */
  arrived(messages: readonly ReceivedMessage[]): void {
    const [first] = messages;
    if (first === undefined) return;
    const link = this.#links.get(first.id.topic);
    if (link?.keepsOrder !== true || link.connection !== first.connection) return;
    const came = new Set(messages.map(({ id }) => id.batchIndex));
    const gone = this.#placesOf(first.id).filter((place) => !came.has(place.id.batchIndex));
    for (const place of gone) this.#resolve(place);
    for (const message of messages) this.#track(message, link);
  }

  /**
   * Call this with the received object just before handling it. Repeated calls give the same result, and an entry is
   * returned to the broker only once.
   */
  acquire(message: ReceivedMessage): Admission {
    const link = this.#links.get(message.id.topic);
    if (link === undefined || link.connection !== message.connection) return SUPERSEDED;
    if (!link.keepsOrder || orderKeyOf(message) === undefined) return WITHOUT_GUARANTEE;
    const copy = this.#copies.get(message) ?? this.#placeOf(message.id)?.copy;
    // The message was returned or acknowledged.
    if (copy === undefined) return AWAITING_RETRY;
    copy.answer ??= this.#decide(copy.place, message);
    return copy.answer;
  }

  /** Whether a copy of the message is here: in a queue, or handled. */
  isHere(id: MessageId): boolean {
    return this.#placeOf(id)?.copy !== undefined;
  }

  /** The only thing that resolves a message. An id without a batch index acknowledges its whole entry. */
  acknowledged(id: MessageId): void {
    for (const place of this.#covered(id)) this.#resolve(place);
  }

  /** Records a nack. @param isBrokerTold whether the broker knows, and withholds the key's later messages. */
  failed(id: MessageId, isBrokerTold: boolean): void {
    for (const place of this.#covered(id)) this.#fail(place, isBrokerTold);
  }

  /** Records a redelivery request, whether immediate or after a nack delay or ack timeout. */
  askedBack(id: MessageId): void {
    for (const place of this.#covered(id)) {
      this.#fail(place, false);
      if (place.leftAt === Infinity) place.leftAt = this.#nextLeft();
    }
  }

  /** Records that the entry went back to the broker. Messages already admitted are still handled. */
  wentBack(id: MessageId): void {
    const places = this.#placesOf(id).filter(({ copy }) => copy !== undefined && copy.answer === undefined);
    for (const place of places) this.#goBack(place, reasonToReturn(place) ?? AWAITING_RETRY);
  }

  clear(): void {
    this.#links.clear();
    this.#entries.clear();
  }

  #track(message: ReceivedMessage, link: Link): void {
    const key = orderKeyOf(message);
    if (key === undefined) return;
    const place = this.#placeOf(message.id) ?? this.#newPlace(message.id, link, key);
    const { copy: before, order } = place;
    const copy: Copy = { place, answer: undefined };
    this.#copies.set(message, copy);
    if (before?.answer === ADMITTED) {
      copy.answer = UNRESOLVED; // An earlier copy is still being handled.
      return;
    }
    if (before === undefined) this.#resolveWaitedFor(place);
    else before.answer = AWAITING_RETRY;
    if (!place.isHeld) order.held += 1;
    place.isHeld = true;
    place.copy = copy;
    place.awaitsRetry = false;
    place.leftAt = 0;
  }

  #decide(place: Place, message: ReceivedMessage): Admission {
    const reason = reasonToReturn(place);
    if (reason === undefined) return ADMITTED;
    const comesWithRetry = this.#placesOf(message.id).some(({ awaitsRetry }) => awaitsRetry);
    this.#goBack(place, reason);
    // Another message of the entry failed, so the entry is redelivered with that retry.
    if (comesWithRetry) return reason;
    this.wentBack(message.id);
    this.#giveBack(message);
    return reason;
  }

  /**
   * If the broker resends a message, earlier messages that were nacked or returned before it no longer block the key.
   */
  #resolveWaitedFor({ order, id, leftAt }: Place): void {
    if (leftAt === 0 || leftAt === Infinity) return;
    const gone = order.places.filter((one) => one.copy === undefined && compareMessageIds(one.id, id) < 0);
    for (const one of gone) if (one.leftAt < leftAt) this.#resolve(one);
  }

  #fail(place: Place, isBrokerTold: boolean): void {
    if (place.copy === undefined) return;
    place.copy.answer = AWAITING_RETRY;
    place.copy = undefined;
    place.awaitsRetry = true;
    place.leftAt = isBrokerTold ? this.#nextLeft() : Infinity;
    // If the broker was notified, keep the state to catch later messages already in transit.
    if (!isBrokerTold) this.#release(place);
  }

  #goBack(place: Place, answer: Admission): void {
    if (place.copy === undefined) return;
    place.copy.answer = answer;
    place.copy = undefined;
    place.leftAt = this.#nextLeft();
    this.#release(place);
  }

  #resolve(place: Place): void {
    const { order, copy } = place;
    remove(order.places, place);
    this.#removeFromEntry(place);
    // It is acknowledged: there is nothing to handle.
    if (copy !== undefined) copy.answer ??= AWAITING_RETRY;
    this.#release(place);
  }

  #release(place: Place): void {
    if (!place.isHeld) return;
    place.isHeld = false;
    place.order.held -= 1;
    if (place.order.held === 0) this.#forget(place.order);
  }

  #forget({ link, key, places }: KeyOrder): void {
    for (const place of places) this.#removeFromEntry(place);
    link.keys.delete(key);
  }

  #newPlace(id: MessageId, link: Link, key: string): Place {
    const order = link.keys.get(key) ?? { key, link, places: [], held: 0 };
    link.keys.set(key, order);
    const place: Place = { id, order, copy: undefined, awaitsRetry: false, isHeld: false, leftAt: 0 };
    order.places.splice(order.places.findLastIndex((one) => compareMessageIds(one.id, id) < 0) + 1, 0, place);
    const entry = this.#entries.get(id);
    if (entry === undefined) this.#entries.set(id, [place]);
    else entry.push(place);
    return place;
  }

  #removeFromEntry(place: Place): void {
    const entry = this.#entries.get(place.id);
    if (entry === undefined) return;
    remove(entry, place);
    if (entry.length === 0) this.#entries.delete(place.id);
  }

  #placesOf(id: MessageId): readonly Place[] {
    return this.#entries.get(id) ?? [];
  }

  /** Without a batch index `id` means all of its entry. */
  #covered(id: MessageId): readonly Place[] {
    if (id.batchIndex < 0) return [...this.#placesOf(id)];
    const place = this.#placeOf(id);
    return place === undefined ? [] : [place];
  }

  #placeOf(id: MessageId): Place | undefined {
    return this.#placesOf(id).find((place) => place.id.batchIndex === id.batchIndex);
  }

  #nextLeft(): number {
    this.#left += 1;
    return this.#left;
  }
}

/** Undefined for the earliest of its key. */
function reasonToReturn(place: Place): Admission | undefined {
  const { places } = place.order;
  if (places[0] === place) return undefined;
  const isRetryAwaited = places.slice(0, places.indexOf(place)).some(({ awaitsRetry }) => awaitsRetry);
  return isRetryAwaited ? AWAITING_RETRY : UNRESOLVED;
}

/** Fast path for the first element. */
function remove(places: Place[], place: Place): void {
  const at = places.indexOf(place);
  if (at === 0) places.shift();
  else if (at > 0) places.splice(at, 1);
}
