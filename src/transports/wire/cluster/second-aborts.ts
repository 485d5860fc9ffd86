// Sends each abort to its partitions a second time. A partition that is closing confirms an abort without writing it, and
// then withholds all later messages.
import { deferred } from '../../../core/base/waits.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Participant, TransactionParticipants } from './transaction-participants.js';

/** Long enough for a closing partition to leave its broker. */
const REPEAT_ABORT_DELAY_MS = 3_000;

export class RepeatedAborts {
  readonly #participants: TransactionParticipants;
  readonly #clock: Clock;
  /** Each abort that is not yet confirmed, with the function that cancels it. */
  readonly #pendingAborts = new Map<Promise<unknown>, () => void>();
  #isFinishing = false;

  constructor(participants: TransactionParticipants, clock: Clock) {
    this.#participants = participants;
    this.#clock = clock;
  }

  schedule(id: TransactionId, participants: readonly Participant[]): void {
    const partitions = participants.filter(({ subscription }) => subscription === undefined);
    if (this.#isFinishing || partitions.length === 0) return;
    const { promise: ended, resolve } = deferred();
    const end = (): void => {
      timer.cancel();
      this.#pendingAborts.delete(ended);
      resolve();
    };
    const timer = this.#clock.setTimer(REPEAT_ABORT_DELAY_MS, () => {
      void Promise.allSettled(
        partitions.map((partition) => this.#participants.sendOutcome(id, 'abort', partition)),
      ).then(end);
    });
    this.#pendingAborts.set(ended, end);
  }

  /** Accepts no more aborts, and resolves when the scheduled ones are confirmed or cancelled. */
  async finish(): Promise<void> {
    this.#isFinishing = true;
    await Promise.all(this.#pendingAborts.keys());
  }

  cancel(): void {
    this.#isFinishing = true;
    for (const end of this.#pendingAborts.values()) end();
  }
}
