// Admits a publisher's messages in call order, within limits on their count and bytes. A message that waits for room
// is under the same timeout as the admitted ones, and fails with them.
import { Fifo } from '../../../core/base/fifo.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import { afterMicrotasks } from '../../../system/after-microtasks.js';
import { SendTimeout } from './send-timeout.js';

/** Room that takes longer to become free probably belongs to a stalled topic, so holding others back would not help. */
const MAX_RESERVATION_MS = 2_000;

interface WaitingQueue {
  /** Whether later queues must leave the free room to this queue's next message. */
  readonly reservesRoom: boolean;
  admitWaiting(): void;
}

/** The bytes of unconfirmed messages. Several queues can share one budget. */
export class PublishByteBudget {
  max: number;
  used = 0;
  /** The queues that have waiting messages, in the order in which they are offered room. */
  readonly waiting = new Set<WaitingQueue>();
  #isAdmissionScheduled = false;

  constructor(max: number) {
    this.max = max;
  }

  /** A message larger than the limit fits when nothing else is pending. */
  hasRoomFor(bytes: number): boolean {
    return this.used === 0 || this.used + bytes <= this.max;
  }

  /** Whether no earlier queue has reserved the room. Without reservations, small messages could starve a large one. */
  isTurnOf(queue: WaitingQueue): boolean {
    if (this.waiting.size === 0) return true;
    for (const first of this.waiting) if (first === queue || first.reservesRoom) return first === queue;
    return true;
  }

  /** Waiting messages are admitted later, because the caller is in the middle of settling or sending others. */
  release(bytes: number): void {
    this.used -= bytes;
    if (this.waiting.size === 0 || this.#isAdmissionScheduled) return;
    this.#isAdmissionScheduled = true;
    void Promise.resolve().then(() => {
      this.#isAdmissionScheduled = false;
      for (const queue of this.waiting) queue.admitWaiting();
    });
  }
}

export interface PublishQueueDependencies<Message> {
  readonly maxMessages: number;
  readonly budget: PublishByteBudget;
  readonly clock: Clock;
  readonly sendTimeoutMs: number;
  /** Sends an admitted message. It must not throw, and must lead to one `release` for the message. */
  readonly send: (message: Message) => Promise<MessageId>;
  /** Copies a message that has to wait, so that the caller can reuse its buffers. */
  readonly copy: (message: Message, publishedAtMs: number) => Message;
  /** Called when a waiting message is overdue. It must call `failWaiting`. */
  readonly onSendTimeout: () => void;
}

interface WaitingPublish<Message> {
  readonly message: Message;
  readonly publishedAtMs: number;
  readonly resolve: (receipt: Promise<MessageId>) => void;
  readonly reject: (error: Error) => void;
}

export class PublishQueue<Message extends { readonly bytes: number }> {
  readonly #deps: PublishQueueDependencies<Message>;
  readonly #budget: PublishByteBudget;
  readonly #waiting = new Fifo<WaitingPublish<Message>>();
  readonly #sendTimeout: SendTimeout;
  readonly #reservation: Alarm;
  /** A message reserves room only once. */
  #lastReservedFor: WaitingPublish<Message> | undefined;
  #admittedCount = 0;

  constructor(deps: PublishQueueDependencies<Message>) {
    this.#deps = deps;
    this.#budget = deps.budget;
    // An admitted message is older, so it times out first and takes the waiting ones with it.
    const oldestPublishedAtMs = (): number | undefined =>
      this.#admittedCount > 0 ? undefined : this.#waiting.peek()?.publishedAtMs;
    this.#sendTimeout = new SendTimeout(deps.clock, deps.sendTimeoutMs, oldestPublishedAtMs, deps.onSendTimeout);
    this.#reservation = new Alarm(deps.clock, () => this.#budget.release(0));
  }

  get reservesRoom(): boolean {
    return this.#reservation.isSet;
  }

  /** Sends the message as soon as there is room and all earlier messages have been sent. */
  publish(message: Message): Promise<MessageId> {
    if (this.#waiting.size === 0 && this.#hasRoomFor(message)) return this.#admit(message);
    const publishedAtMs = this.#deps.clock.elapsedMs();
    const copy = this.#deps.copy(message, publishedAtMs);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ message: copy, publishedAtMs, resolve, reject });
      this.#budget.waiting.add(this);
      this.#keepWaiting();
    });
  }

  /** Frees the room of admitted messages that were stored or have failed. */
  release(count: number, bytes: number): void {
    this.#admittedCount -= count;
    this.#budget.release(bytes);
  }

  /** Fails and returns the waiting messages. Their callers hear of it after the callers of earlier messages. */
  failWaiting(error: Error): readonly Message[] {
    const failed = this.#waiting.takeAll();
    this.#stopWaiting();
    if (failed.length > 0) afterMicrotasks(() => failed.forEach(({ reject }) => reject(error)));
    return failed.map(({ message }) => message);
  }

  /** Rejects the waiting messages at once. Admitted messages are unaffected. */
  close(error: Error): void {
    for (const { reject } of this.#waiting.takeAll()) reject(error);
    this.#stopWaiting();
  }

  admitWaiting(): void {
    const waitingCount = this.#waiting.size;
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      if (!this.#hasRoomFor(next.message)) break;
      this.#waiting.shift();
      this.#reservation.cancel();
      next.resolve(this.#admit(next.message));
    }
    if (this.#waiting.size === 0) return this.#stopWaiting();
    this.#keepWaiting();
    if (this.#waiting.size === waitingCount) return;
    // The other queues go first next time, or a busy one would take all the room.
    this.#budget.waiting.delete(this);
    this.#budget.waiting.add(this);
  }

  #keepWaiting(): void {
    this.#sendTimeout.ensureTimer();
    // A queue with unconfirmed messages is not starving, and its topic may be stalled.
    if (this.#admittedCount > 0 || this.#lastReservedFor === this.#waiting.peek()) return;
    this.#lastReservedFor = this.#waiting.peek();
    this.#reservation.set(MAX_RESERVATION_MS);
  }

  #stopWaiting(): void {
    this.#reservation.cancel();
    this.#lastReservedFor = undefined;
    // The next queue may have waited only for its turn.
    if (this.#budget.waiting.delete(this)) this.#budget.release(0);
    this.#sendTimeout.stop();
  }

  #admit(message: Message): Promise<MessageId> {
    this.#admittedCount += 1;
    this.#budget.used += message.bytes;
    return this.#deps.send(message);
  }

  #hasRoomFor({ bytes }: Message): boolean {
    return (
      this.#admittedCount < this.#deps.maxMessages && this.#budget.hasRoomFor(bytes) && this.#budget.isTurnOf(this)
    );
  }
}
