// Client-side delayed delivery for the standalone consumer. A message that arrives before its delivery time waits here.
// A redelivery request would raise its count, and on Exclusive and Failover would repeat every other message.
import { sameEntry, type MessageId } from '../../../core/message/message-id.js';
import { comparePositions } from '../../../core/client/entry-order.js';
import { deliverAtMsOf } from '../../../core/message/deliver-at.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { isNonPersistentTopic } from '../../../core/message/topic-name.js';
import type { Clock, Timer } from '../../../ports/clock.js';

/** The same defaults as a handler's `maxHeld` and `maxHeldBytes`. */
const MAX_BUFFERED_MESSAGES = 40_000;
const MAX_BUFFERED_BYTES = 64 * 1024 * 1024;

export class DelayedDeliveryBuffer {
  readonly #clock: Clock;
  readonly #dueTimerByMessage = new Map<ReceivedMessage, Timer>();
  /** In the order of their delivery times. */
  readonly #dueMessages = new Set<ReceivedMessage>();
  #bufferedBytes = 0;
  #wakePendingReceive: (() => void) | undefined;
  #closed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The next message that is due, from here or from `receive`. Nothing is received while the limits are reached. */
  async next(
    receive: (signal: AbortSignal) => Promise<ReceivedMessage | undefined>,
    signal: AbortSignal,
  ): Promise<ReceivedMessage | undefined> {
    while (!signal.aborted) {
      const [due] = this.#dueMessages;
      if (due !== undefined) return this.#remove(due);
      const interruption = new AbortController();
      const interrupt = (): void => interruption.abort();
      this.#wakePendingReceive = interrupt;
      signal.addEventListener('abort', interrupt);
      const isFull = this.#dueTimerByMessage.size >= MAX_BUFFERED_MESSAGES || this.#bufferedBytes >= MAX_BUFFERED_BYTES;
      const arrival = isFull ? whenAborted(interruption.signal) : receive(interruption.signal);
      const message = await arrival.finally(() => signal.removeEventListener('abort', interrupt));
      if (this.#closed) break;
      if (message === undefined ? !interruption.signal.aborted : !this.#bufferIfNotDue(message)) return message;
    }
    return undefined;
  }

  /** Whether a cumulative acknowledgement of `id` would include a message that has not been delivered. */
  hasBefore(id: MessageId): boolean {
    const isOfTopic = (topic: string): boolean => id.topic === '' || topic === id.topic;
    return [...this.#dueTimerByMessage.keys()].some(
      (early) => isOfTopic(early.id.topic) && comparePositions(early.id, id) <= 0,
    );
  }

  /** Drops the messages of entries that the broker redelivers. */
  dropEntries(ids: readonly MessageId[]): void {
    this.drop((early) => ids.some((id) => id.partition === early.partition && sameEntry(id, early)));
  }

  /** Keeps the messages of non-persistent topics, because the broker does not redeliver them. */
  drop(matches: (id: MessageId) => boolean): void {
    this.#removeMatching((id) => matches(id) && !isNonPersistentTopic(id.topic));
  }

  close(): void {
    this.#closed = true;
    this.#removeMatching(() => true);
  }

  #removeMatching(matches: (id: MessageId) => boolean): void {
    for (const message of this.#dueTimerByMessage.keys()) if (matches(message.id)) this.#remove(message);
    this.#wakePendingReceive?.();
  }

  #bufferIfNotDue(message: ReceivedMessage): boolean {
    const delayMs = deliverAtMsOf(message) - this.#clock.now();
    if (delayMs <= 0) return false;
    const timer = this.#clock.setTimer(delayMs, () => {
      this.#dueMessages.add(message);
      this.#wakePendingReceive?.();
    });
    this.#dueTimerByMessage.set(message, timer);
    this.#bufferedBytes += message.payload?.length ?? 0;
    return true;
  }

  #remove(message: ReceivedMessage): ReceivedMessage {
    this.#dueTimerByMessage.get(message)?.cancel();
    this.#dueTimerByMessage.delete(message);
    this.#dueMessages.delete(message);
    this.#bufferedBytes -= message.payload?.length ?? 0;
    return message;
  }
}

function whenAborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(undefined)));
}
