// Sends each abort to its partitions a second time. A partition that is closing confirms an abort without writing it, and
// then withholds all later messages.
import { deferred } from '../../../core/base/waits.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Participant, TransactionParticipants } from './transaction-participants.js';

/** Long enough for a closing partition to leave its broker. */
const DELAY_MS = 3_000;

export class SecondAborts {
  readonly #participants: TransactionParticipants;
  readonly #clock: Clock;
  /** Each abort that is not yet confirmed, with the function that cancels it. */
  readonly #pending = new Map<Promise<unknown>, () => void>();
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
      this.#pending.delete(ended);
      resolve();
    };
    const timer = this.#clock.setTimer(DELAY_MS, () => {
      void Promise.allSettled(partitions.map((partition) => this.#participants.send(id, 'abort', partition))).then(end);
    });
    this.#pending.set(ended, end);
  }

  /** Accepts no more aborts, and resolves when the scheduled ones are confirmed or cancelled. */
  async finish(): Promise<void> {
    this.#isFinishing = true;
    await Promise.all(this.#pending.keys());
  }

  cancel(): void {
    this.#isFinishing = true;
    for (const end of this.#pending.values()) end();
  }
}
