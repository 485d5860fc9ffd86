// Per-key ordering for applications with their own message queues (PIP-493). They ask for admission just before
// handling each message.
import { EntryMap } from '../../../core/client/entry-map.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { compareMessageIds, type MessageId } from '../../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../../core/message/message-key.js';

/**
 * Why a message was returned. This is for logging; discard the message in every case.
 * - `key-awaiting-retry`: this or an earlier message of the key failed and awaits redelivery.
 * - `earlier-message-unresolved`: an earlier message is unacknowledged, or this one is already being handled.
 * - `superseded-connection`: its connection was replaced, so all unacknowledged messages are redelivered.
 * @advanced
 */
export type ReturnReason = 'key-awaiting-retry' | 'earlier-message-unresolved' | 'superseded-connection';

/**
 * Whether a message may be handled.
 * - `admitted`: it is the earliest unacknowledged message of its key.
 * - `admitted-without-guarantee`: it has no key, or the broker does not preserve order.
 * - `returned`: the broker will resend it with the same redelivery count. Discard it without an ack or nack.
 * @advanced
 */
export type Admission =
  | { readonly outcome: 'admitted' }
  | { readonly outcome: 'admitted-without-guarantee' }
  | { readonly outcome: 'returned'; readonly reason: ReturnReason };

/** @advanced */
export interface OrderedAdmissionOptions {
  /**
   * Returns the whole entry to the broker without raising its redelivery count. Called from `acquire`, once per entry.
   * Must not throw.
   */
  readonly giveBack: (message: ReceivedMessage) => void;
}

/** An unacknowledged message's position in its key's order, kept even while the broker has the message. */
interface TrackedMessage {
  readonly id: MessageId;
  readonly keyState: KeyOrderingState;
  /** Undefined while this consumer has no copy. */
  localCopy: ReceivedCopy | undefined;
  awaitsRetry: boolean;
  /** Whether this message keeps the key's state alive. */
  retainsKeyState: boolean;
  /** Sequence number of the nack or return. `Infinity` until the broker is notified. */
  nackSequenceNumber: number;
}

/** One arrival of a message. */
interface ReceivedCopy {
  readonly trackedMessage: TrackedMessage;
  decision: Admission | undefined;
}

interface KeyOrderingState {
  readonly key: string;
  readonly topicState: TopicState;
  /** By position. */
  readonly messagesInOrder: TrackedMessage[];
  /** Number of messages with `retainsKeyState` set. */
  retainingMessageCount: number;
}

/** A topic's state on its current connection. */
interface TopicState {
  readonly connectionGeneration: number;
  readonly brokerKeepsKeyOrder: boolean;
  readonly stateByKey: Map<string, KeyOrderingState>;
}

const ADMITTED: Admission = { outcome: 'admitted' };
const ADMITTED_WITHOUT_GUARANTEE: Admission = { outcome: 'admitted-without-guarantee' };
const SUPERSEDED_CONNECTION: Admission = { outcome: 'returned', reason: 'superseded-connection' };
const KEY_AWAITING_RETRY: Admission = { outcome: 'returned', reason: 'key-awaiting-retry' };
const EARLIER_MESSAGE_UNRESOLVED: Admission = { outcome: 'returned', reason: 'earlier-message-unresolved' };

/**
 * Admits a message once all earlier messages of its key, by ledger, entry and batch index, are acknowledged.
 * Report every message event to it, starting with the first arrival. A key is forgotten when it has no local copies and
 * no pending retries. State never expires, so messages may be queued indefinitely.
 *
 * Order is guaranteed if the application acquires, handles and settles each key's messages in arrival order, and the
 * broker preserves key order after failures.
 * @advanced
 */
export class OrderedAdmission {
  readonly #returnToBroker: OrderedAdmissionOptions['giveBack'];
  readonly #stateByTopic = new Map<string, TopicState>();
  /** Messages by entry, in arrival order, which is usually also the order of removal. */
  readonly #trackedMessagesByEntry = new EntryMap<TrackedMessage[]>();
  /** Distinguishes deliveries of the same message by object identity. */
  readonly #copyByMessage = new WeakMap<object, ReceivedCopy>();
  #lastNackSequence = 0;

  constructor(options: OrderedAdmissionOptions) {
    this.#returnToBroker = options.giveBack;
  }

  /** Number of tracked messages. */
  get size(): number {
    return this.#trackedMessagesByEntry.values().reduce((size, messagesInOrder) => size + messagesInOrder.length, 0);
  }

  /** Whether nothing is tracked. */
  get isEmpty(): boolean {
    return this.#trackedMessagesByEntry.size === 0;
  }

  /**
   * Records the topic's current connection and supersedes copies from earlier ones.
   * @param connection matches `ReceivedMessage.connection`.
   * @param keepsOrder whether the broker preserves key order after a failure.
   */
  connected(topic: string, connection: number, keepsOrder: boolean): void {
    if (this.#stateByTopic.get(topic)?.connectionGeneration === connection) return;
    this.connectionLost(topic);
    this.#stateByTopic.set(topic, {
      connectionGeneration: connection,
      brokerKeepsKeyOrder: keepsOrder,
      stateByKey: new Map(),
    });
  }

  /** Supersedes the topic's local copies, because the broker resends everything in order. */
  connectionLost(topic: string): void {
    for (const order of this.#stateByTopic.get(topic)?.stateByKey.values() ?? []) this.#stopTrackingKey(order);
    this.#stateByTopic.delete(topic);
  }

  /** Records the messages of one entry. Known messages missing from it were acknowledged elsewhere. */
  arrived(messages: readonly ReceivedMessage[]): void {
    const [first] = messages;
    if (first === undefined) return;
    const topicState = this.#stateByTopic.get(first.id.topic);
    if (topicState?.brokerKeepsKeyOrder !== true || topicState.connectionGeneration !== first.connection) return;
    const arrivedIndexes = new Set(messages.map(({ id }) => id.batchIndex));
    const resolved = this.#trackedInEntry(first.id).filter((tracked) => !arrivedIndexes.has(tracked.id.batchIndex));
    for (const tracked of resolved) this.#forgetAcknowledged(tracked);
    for (const message of messages) this.#trackArrival(message, topicState);
  }

  /**
   * Call this with the received object just before handling it. Repeated calls give the same result, and an entry is
   * returned to the broker only once.
   */
  acquire(message: ReceivedMessage): Admission {
    const topicState = this.#stateByTopic.get(message.id.topic);
    if (topicState === undefined || topicState.connectionGeneration !== message.connection) {
      return SUPERSEDED_CONNECTION;
    }
    if (!topicState.brokerKeepsKeyOrder || effectiveOrderingKey(message) === undefined) {
      return ADMITTED_WITHOUT_GUARANTEE;
    }
    const copy = this.#copyByMessage.get(message) ?? this.#findTracked(message.id)?.localCopy;
    // The message was returned or acknowledged.
    if (copy === undefined) return KEY_AWAITING_RETRY;
    copy.decision ??= this.#decideAdmission(copy.trackedMessage, message);
    return copy.decision;
  }

  /** Whether a copy of the message is here: in a queue, or handled. */
  isHere(id: MessageId): boolean {
    return this.hasLocalCopy(id);
  }

  /** Published as `isHere`. @internal */
  hasLocalCopy(id: MessageId): boolean {
    return this.#findTracked(id)?.localCopy !== undefined;
  }

  /** The only thing that resolves a message. An id without a batch index acknowledges its whole entry. */
  acknowledged(id: MessageId): void {
    for (const tracked of this.#messagesCoveredBy(id)) this.#forgetAcknowledged(tracked);
  }

  /** Records a nack. @param isBrokerTold whether the broker knows, and withholds the key's later messages. */
  failed(id: MessageId, isBrokerTold: boolean): void {
    for (const tracked of this.#messagesCoveredBy(id)) this.#markFailed(tracked, isBrokerTold);
  }

  /** Records a redelivery request, whether immediate or after a nack delay or ack timeout. */
  askedBack(id: MessageId): void {
    this.onRedeliveryRequested(id);
  }

  /** Published as `askedBack`. @internal */
  onRedeliveryRequested(id: MessageId): void {
    for (const tracked of this.#messagesCoveredBy(id)) {
      this.#markFailed(tracked, false);
      if (tracked.nackSequenceNumber === Infinity) tracked.nackSequenceNumber = this.#nextNackSequence();
    }
  }

  /** Records that the entry went back to the broker. Messages already admitted are still handled. */
  wentBack(id: MessageId): void {
    this.onReturned(id);
  }

  /** Published as `wentBack`. @internal */
  onReturned(id: MessageId): void {
    const messagesInOrder = this.#trackedInEntry(id).filter(
      ({ localCopy }) => localCopy !== undefined && localCopy.decision === undefined,
    );
    for (const tracked of messagesInOrder) {
      this.#markReturnedToBroker(tracked, reasonToReturnToBroker(tracked) ?? KEY_AWAITING_RETRY);
    }
  }

  clear(): void {
    this.#stateByTopic.clear();
    this.#trackedMessagesByEntry.clear();
  }

  #trackArrival(message: ReceivedMessage, topicState: TopicState): void {
    const key = effectiveOrderingKey(message);
    if (key === undefined) return;
    const tracked = this.#findTracked(message.id) ?? this.#startTracking(message.id, topicState, key);
    const { localCopy: before, keyState } = tracked;
    const copy: ReceivedCopy = { trackedMessage: tracked, decision: undefined };
    this.#copyByMessage.set(message, copy);
    if (before?.decision === ADMITTED) {
      copy.decision = EARLIER_MESSAGE_UNRESOLVED; // An earlier copy is still being handled.
      return;
    }
    if (before === undefined) this.#forgetEarlierNacked(tracked);
    else before.decision = KEY_AWAITING_RETRY;
    if (!tracked.retainsKeyState) keyState.retainingMessageCount += 1;
    tracked.retainsKeyState = true;
    tracked.localCopy = copy;
    tracked.awaitsRetry = false;
    tracked.nackSequenceNumber = 0;
  }

  #decideAdmission(tracked: TrackedMessage, message: ReceivedMessage): Admission {
    const reason = reasonToReturnToBroker(tracked);
    if (reason === undefined) return ADMITTED;
    const isRedeliveredWithRetry = this.#trackedInEntry(message.id).some(({ awaitsRetry }) => awaitsRetry);
    this.#markReturnedToBroker(tracked, reason);
    // Another message of the entry failed, so the entry is redelivered with that retry.
    if (isRedeliveredWithRetry) return reason;
    this.onReturned(message.id);
    this.#returnToBroker(message);
    return reason;
  }

  /**
   * If the broker resends a message, earlier messages that were nacked or returned before it no longer block the key.
   */
  #forgetEarlierNacked({ keyState, id, nackSequenceNumber }: TrackedMessage): void {
    if (nackSequenceNumber === 0 || nackSequenceNumber === Infinity) return;
    const resolved = keyState.messagesInOrder.filter(
      (one) => one.localCopy === undefined && compareMessageIds(one.id, id) < 0,
    );
    for (const one of resolved) if (one.nackSequenceNumber < nackSequenceNumber) this.#forgetAcknowledged(one);
  }

  #markFailed(tracked: TrackedMessage, isBrokerTold: boolean): void {
    if (tracked.localCopy === undefined) return;
    tracked.localCopy.decision = KEY_AWAITING_RETRY;
    tracked.localCopy = undefined;
    tracked.awaitsRetry = true;
    tracked.nackSequenceNumber = isBrokerTold ? this.#nextNackSequence() : Infinity;
    // If the broker was notified, keep the state to catch later messages already in transit.
    if (!isBrokerTold) this.#releaseKeyState(tracked);
  }

  #markReturnedToBroker(tracked: TrackedMessage, decision: Admission): void {
    if (tracked.localCopy === undefined) return;
    tracked.localCopy.decision = decision;
    tracked.localCopy = undefined;
    tracked.nackSequenceNumber = this.#nextNackSequence();
    this.#releaseKeyState(tracked);
  }

  #forgetAcknowledged(tracked: TrackedMessage): void {
    const { keyState, localCopy } = tracked;
    remove(keyState.messagesInOrder, tracked);
    this.#removeFromEntry(tracked);
    // It is acknowledged: there is nothing to handle.
    if (localCopy !== undefined) localCopy.decision ??= KEY_AWAITING_RETRY;
    this.#releaseKeyState(tracked);
  }

  #releaseKeyState(tracked: TrackedMessage): void {
    if (!tracked.retainsKeyState) return;
    tracked.retainsKeyState = false;
    tracked.keyState.retainingMessageCount -= 1;
    if (tracked.keyState.retainingMessageCount === 0) this.#stopTrackingKey(tracked.keyState);
  }

  #stopTrackingKey({ topicState, key, messagesInOrder }: KeyOrderingState): void {
    for (const tracked of messagesInOrder) this.#removeFromEntry(tracked);
    topicState.stateByKey.delete(key);
  }

  #startTracking(id: MessageId, topicState: TopicState, key: string): TrackedMessage {
    const order = topicState.stateByKey.get(key) ?? { key, topicState, messagesInOrder: [], retainingMessageCount: 0 };
    topicState.stateByKey.set(key, order);
    const tracked: TrackedMessage = {
      id,
      keyState: order,
      localCopy: undefined,
      awaitsRetry: false,
      retainsKeyState: false,
      nackSequenceNumber: 0,
    };
    order.messagesInOrder.splice(
      order.messagesInOrder.findLastIndex((one) => compareMessageIds(one.id, id) < 0) + 1,
      0,
      tracked,
    );
    const entry = this.#trackedMessagesByEntry.get(id);
    if (entry === undefined) this.#trackedMessagesByEntry.set(id, [tracked]);
    else entry.push(tracked);
    return tracked;
  }

  #removeFromEntry(tracked: TrackedMessage): void {
    const entry = this.#trackedMessagesByEntry.get(tracked.id);
    if (entry === undefined) return;
    remove(entry, tracked);
    if (entry.length === 0) this.#trackedMessagesByEntry.delete(tracked.id);
  }

  #trackedInEntry(id: MessageId): readonly TrackedMessage[] {
    return this.#trackedMessagesByEntry.get(id) ?? [];
  }

  /** Without a batch index `id` means all of its entry. */
  #messagesCoveredBy(id: MessageId): readonly TrackedMessage[] {
    if (id.batchIndex < 0) return [...this.#trackedInEntry(id)];
    const tracked = this.#findTracked(id);
    return tracked === undefined ? [] : [tracked];
  }

  #findTracked(id: MessageId): TrackedMessage | undefined {
    return this.#trackedInEntry(id).find((tracked) => tracked.id.batchIndex === id.batchIndex);
  }

  #nextNackSequence(): number {
    this.#lastNackSequence += 1;
    return this.#lastNackSequence;
  }
}

/** Undefined for the earliest of its key. */
function reasonToReturnToBroker(tracked: TrackedMessage): Admission | undefined {
  const { messagesInOrder } = tracked.keyState;
  if (messagesInOrder[0] === tracked) return undefined;
  const isRetryAwaited = messagesInOrder
    .slice(0, messagesInOrder.indexOf(tracked))
    .some(({ awaitsRetry }) => awaitsRetry);
  return isRetryAwaited ? KEY_AWAITING_RETRY : EARLIER_MESSAGE_UNRESOLVED;
}

/** Fast path for the first element. */
function remove(messagesInOrder: TrackedMessage[], tracked: TrackedMessage): void {
  const at = messagesInOrder.indexOf(tracked);
  if (at === 0) messagesInOrder.shift();
  else if (at > 0) messagesInOrder.splice(at, 1);
}
