// Admits a publisher's messages in call order, within limits on their count and bytes. A message that waits for room
// is under the same timeout as the admitted ones, and fails with them.
import { Fifo } from '../../core/base/fifo.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import { afterMicrotasks } from '../../system/after-microtasks.js';
import { SendTimeout } from './send-timeout.js';

interface WaitingQueue {
  /** Whether the queue's own limit on the message count allows another message. */
  readonly hasFreeSlot: boolean;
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

  /** Room goes to the queue that has waited longest. Otherwise small messages could starve a large one. */
  isTurnOf(queue: WaitingQueue): boolean {
    if (this.waiting.size === 0) return true;
    for (const first of this.waiting) if (first.hasFreeSlot) return first === queue;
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
  #admittedCount = 0;

  constructor(deps: PublishQueueDependencies<Message>) {
    this.#deps = deps;
    this.#budget = deps.budget;
    // An admitted message is older, so it times out first and takes the waiting ones with it.
    const oldestPublishedAtMs = (): number | undefined =>
      this.#admittedCount > 0 ? undefined : this.#waiting.peek()?.publishedAtMs;
    this.#sendTimeout = new SendTimeout(deps.clock, deps.sendTimeoutMs, oldestPublishedAtMs, deps.onSendTimeout);
  }

  get hasFreeSlot(): boolean {
    return this.#admittedCount < this.#deps.maxMessages;
  }

  /** Sends the message as soon as there is room and all earlier messages have been sent. */
  publish(message: Message): Promise<MessageId> {
    if (this.#waiting.size === 0 && this.#hasRoomFor(message)) return this.#admit(message);
    const publishedAtMs = this.#deps.clock.elapsedMs();
    const copy = this.#deps.copy(message, publishedAtMs);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ message: copy, publishedAtMs, resolve, reject });
      this.#budget.waiting.add(this);
      this.#sendTimeout.ensureTimer();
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
      next.resolve(this.#admit(next.message));
    }
    if (this.#waiting.size === 0) return this.#stopWaiting();
    this.#sendTimeout.ensureTimer();
    if (this.#waiting.size === waitingCount) return;
    // The other queues go first next time, or a busy one would take all the room.
    this.#budget.waiting.delete(this);
    this.#budget.waiting.add(this);
  }

  #stopWaiting(): void {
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
    return this.hasFreeSlot && this.#budget.hasRoomFor(bytes) && this.#budget.isTurnOf(this);
  }
}
