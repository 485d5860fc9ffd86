// A FIFO queue of received messages, with at most one pending `receive` call.
import { PulseworkError, describeValue } from '../base/errors.js';
import { Fifo } from '../base/fifo.js';
import type { ReceivedMessage } from '../message/message.js';

export class ReceiveQueue {
  readonly #messages: Fifo<ReceivedMessage> = new Fifo();
  #waiter: ((message: ReceivedMessage | undefined) => void) | undefined;
  #rejectLastWaiter: ((error: Error) => void) | undefined;

  get hasWaiter(): boolean {
    return this.#waiter !== undefined;
  }

  get length(): number {
    return this.#messages.size;
  }

  push(message: ReceivedMessage): void {
    this.#messages.push(message);
  }

  take(): ReceivedMessage | undefined {
    return this.#messages.shift();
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
    return this.#messages.toArray().filter(wanted);
  }

  some(wanted: (message: ReceivedMessage) => boolean): boolean {
    return this.#messages.some(wanted);
  }

  /** Removes and returns the matching messages. */
  remove(drop: (message: ReceivedMessage) => boolean): ReceivedMessage[] {
    const dropped: ReceivedMessage[] = [];
    this.#messages.removeAll((message) => {
      const isDropped = drop(message);
      if (isDropped) dropped.push(message);
      return isDropped;
    });
    return dropped;
  }
}

/** Validates the signal passed to `receive`. Accepts any AbortSignal-like object. */
export function invalidAbortSignalError(signal: unknown): PulseworkError | undefined {
  if (typeof signal === 'object' && signal !== null && 'aborted' in signal) return undefined;
  return new PulseworkError('CONFIGURATION_INVALID', `receive needs an AbortSignal, got ${describeValue(signal)}`);
}
