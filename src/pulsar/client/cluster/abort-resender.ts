// Sends each abort to its partitions a second time. A partition that is closing confirms an abort without writing it, and
// then withholds all later messages.
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Participant, TransactionOutcomeSender } from './transaction-outcome-sender.js';

/** Long enough for a closing partition to leave its broker. */
const ABORT_RESEND_DELAY_MS = 3_000;

export class AbortResender {
  readonly #outcomeSender: TransactionOutcomeSender;
  readonly #clock: Clock;
  /** Each abort that is not yet confirmed, with the function that cancels it. */
  readonly #cancelByPendingResend = new Map<Promise<unknown>, () => void>();
  #isClosing = false;

  constructor(outcomeSender: TransactionOutcomeSender, clock: Clock) {
    this.#outcomeSender = outcomeSender;
    this.#clock = clock;
  }

  schedule(id: TransactionId, participants: readonly Participant[]): void {
    const partitions = participants.filter(({ subscription }) => subscription === undefined);
    if (this.#isClosing || partitions.length === 0) return;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const end = (): void => {
      timer.cancel();
      this.#cancelByPendingResend.delete(ended);
      resolve();
    };
    const timer = this.#clock.setTimer(ABORT_RESEND_DELAY_MS, () => {
      void Promise.allSettled(
        partitions.map((partition) => this.#outcomeSender.sendOutcome(id, 'abort', partition)),
      ).then(end);
    });
    this.#cancelByPendingResend.set(ended, end);
  }

  /** Accepts no more aborts, and resolves when the scheduled ones are confirmed or cancelled. */
  async closeAndAwaitPending(): Promise<void> {
    this.#isClosing = true;
    await Promise.all(this.#cancelByPendingResend.keys());
  }

  closeAndCancelPending(): void {
    this.#isClosing = true;
    for (const end of this.#cancelByPendingResend.values()) end();
  }
}
