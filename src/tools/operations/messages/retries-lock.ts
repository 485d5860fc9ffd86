// Lets one command at a time copy the retry letters of a subscription on a partition. The others wait.
import { minutes, seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import { CommandLock } from './command-lock.js';
import type { Inspection } from './inspection.js';

/** The other command needs about a minute for 3,000 letters. */
const WAIT_LIMIT_MS = minutes(10);
/** Pulsar logs a warning for each refusal. */
const POLL_INTERVAL_MS = seconds(1);

export class RetriesLock {
  readonly #inspection: Inspection;
  readonly #lock: CommandLock;

  constructor(inspection: Inspection, subscription: string) {
    this.#inspection = inspection;
    this.#lock = new CommandLock(inspection, `retries-${subscription}`);
  }

  /**
   * Call before each copy. Afterwards, the inspection knows which letters other commands have replaced.
   * @returns false if the command was stopped, or has waited too long. The inspection then reports a shortfall.
   * @throws PulseworkError ILLEGAL_STATE if a limit of the topic leaves no room for the lock
   */
  async hold(partition: string): Promise<boolean> {
    if (this.#lock.isHeld(partition)) return true;
    if (!(await this.#waitForTurn(partition))) return false;
    this.#inspection.forgetAcknowledgements(partition);
    return true;
  }

  close(): Promise<void> {
    return this.#lock.close();
  }

  async #waitForTurn(partition: string): Promise<boolean> {
    const inspection = this.#inspection;
    const { clock, signal } = inspection;
    const deadlineMs = clock.elapsedMs() + WAIT_LIMIT_MS;
    while (!signal.aborted) {
      if (await this.#lock.tryAcquire(partition)) return true;
      inspection.note('Another command was running retries of the same handler, so this one waited for it.');
      if (clock.elapsedMs() >= deadlineMs) {
        inspection.noteShortfall(
          `The other command still holds the retries on ${partition}. Let it finish or stop it, and run this command again.`,
        );
        break;
      }
      await sleep(clock, POLL_INTERVAL_MS, signal);
    }
    return false;
  }
}
