// A FIFO queue of received messages, with at most one pending `receive` call.
import { PulseworkError, describeValue } from '../base/errors.js';
import type { ReceivedMessage } from '../message/message.js';

export class ReceiveQueue {
  #items: (ReceivedMessage | undefined)[] = [];
  /** Index of the next item. Earlier items are removed in bulk to keep `take` O(1). */
  #head = 0;
  #waiter: ((message: ReceivedMessage | undefined) => void) | undefined;
  #rejectLastWaiter: ((error: Error) => void) | undefined;

  get hasWaiter(): boolean {
    return this.#waiter !== undefined;
  }

  get length(): number {
    return this.#items.length - this.#head;
  }

  push(message: ReceivedMessage): void {
    this.#items.push(message);
  }

  take(): ReceivedMessage | undefined {
    const message = this.#items[this.#head];
    if (message === undefined) return undefined;
    // Release the payload now, not at the next bulk removal.
    this.#items[this.#head] = undefined;
    this.#head += 1;
    if ((this.#head > 1024 && this.#head >= this.length) || this.length === 0) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return message;
  }

  /** @throws PulseworkError ILLEGAL_STATE when another call waits already. */
  wait(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    if (this.#waiter !== undefined) {
      throw new PulseworkError(
        'ILLEGAL_STATE',
        'receive() was called while another receive() is pending; await each call first',
      );
    }
    return new Promise((resolve, reject) => {
      this.#rejectLastWaiter = reject;
      const aborted = (): void => this.resolveWaiter(undefined);
      this.#waiter = (message) => {
        signal.removeEventListener('abort', aborted);
        resolve(message);
      };
      signal.addEventListener('abort', aborted, { once: true });
    });
  }

  /** Ends the waiting call, if there is one. */
  resolveWaiter(message: ReceivedMessage | undefined): void {
    const waiter = this.#waiter;
    this.#waiter = undefined;
    waiter?.(message);
  }

  /** Fails the waiting call, if there is one. */
  rejectWaiter(error: Error): void {
    this.#rejectLastWaiter?.(error);
    this.resolveWaiter(undefined);
  }

  /** Returns the matching messages in order, without removing them. */
  filter(wanted: (message: ReceivedMessage) => boolean): ReceivedMessage[] {
    return this.#items.filter((message): message is ReceivedMessage => message !== undefined && wanted(message));
  }

  some(wanted: (message: ReceivedMessage) => boolean): boolean {
    for (let i = this.#head; i < this.#items.length; i++) if (wanted(this.#items[i] as ReceivedMessage)) return true;
    return false;
  }

  /** Removes and returns the matching messages. */
  remove(drop: (message: ReceivedMessage) => boolean): ReceivedMessage[] {
    const dropped: ReceivedMessage[] = [];
    const kept: ReceivedMessage[] = [];
    for (let i = this.#head; i < this.#items.length; i++) {
      const message = this.#items[i];
      if (message !== undefined) (drop(message) ? dropped : kept).push(message);
    }
    this.#items = kept;
    this.#head = 0;
    return dropped;
  }
}

/** Validates the signal passed to `receive`. Accepts any AbortSignal-like object. */
export function invalidAbortSignalError(signal: unknown): PulseworkError | undefined {
  if (typeof signal === 'object' && signal !== null && 'aborted' in signal) return undefined;
  return new PulseworkError('CONFIGURATION_INVALID', `receive needs an AbortSignal, got ${describeValue(signal)}`);
}
