// Receives one message at a time and reports if the transport closes the subscription unexpectedly.
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Subscription } from '../../ports/transport.js';
import { receiveAgain } from './receive-retry.js';

/** Yield after this many messages, so that a handler that feeds its own topic cannot starve I/O and timers. */
const MESSAGES_PER_TURN = 256;

export interface MessageIntakeOptions {
  readonly subscription: Subscription;
  /** The handler's name. */
  readonly handler: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onReceiveFailed?: ((error: Error) => void) | undefined;
  readonly onMessage: (message: ReceivedMessage) => void;
}

export class MessageIntake {
  readonly #options: MessageIntakeOptions;
  readonly #end = new AbortController();
  #receiving = false;
  #askedThisTurn = 0;
  #ended = false;

  constructor(options: MessageIntakeOptions) {
    this.#options = options;
  }

  /** Whether the intake is open and no receive is in flight. */
  get ready(): boolean {
    return !this.#receiving && !this.#ended && !this.#end.signal.aborted;
  }

  /** Whether the transport closed the subscription unexpectedly. */
  get ended(): boolean {
    return this.#ended;
  }

  /** Only when `ready`. */
  receive(): void {
    this.#receiving = true;
    this.#askedThisTurn++;
    if (this.#askedThisTurn <= MESSAGES_PER_TURN) return this.#receiveNow();
    this.#options.clock.nextTurn(() => {
      this.#askedThisTurn = 0;
      this.#receiveNow();
    });
  }

  stop(): void {
    this.#end.abort();
  }

  #receiveNow(): void {
    const { subscription } = this.#options;
    const { signal } = this.#end;
    subscription.receive(signal).then(
      (message) => this.#received(message),
      async (error: unknown) => this.#received(await receiveAgain(error, { ...this.#options, signal })),
    );
  }

  #received(message: ReceivedMessage | undefined): void {
    this.#receiving = false;
    if (message !== undefined) return this.#options.onMessage(message);
    // The end of the subscription is expected only after `stop`.
    if (this.#end.signal.aborted) return;
    this.#ended = true;
    const { logger, handler } = this.#options;
    logger.error('the transport closed the subscription unexpectedly; restart the worker to resume consuming', {
      handler,
    });
  }
}
