// Lets one command at a time copy the retry letters of a subscription on a partition.
//
// The lock is a reader with a fixed name. The broker admits one such reader, and frees the name when its connection ends.
import { TransportError } from '../../core/base/errors.js';
import { minutes, seconds } from '../../core/base/options.js';
import { sleep } from '../../core/base/waits.js';
import type { TopicReader } from '../../ports/transport.js';
import { retryOnTransientError } from '../dead-letters/transient-retry.js';
import type { Inspection } from './inspection.js';

/** The other command needs about a minute for 3,000 letters. */
const WAIT_LIMIT_MS = minutes(10);
/** Pulsar logs a warning for each refusal. */
const POLL_INTERVAL_MS = seconds(1);
/** Pulsar reports a full `maxConsumersPerTopic` with the code of a busy subscription. */
const CONSUMER_LIMIT_TEXT = 'Topic reached max consumers limit';

interface HeldLock {
  readonly partition: string;
  readonly reader: TopicReader;
  /** Another command may have held the lock before the reader reconnected. */
  wasLost: boolean;
}

export class RetriesLock {
  readonly #inspection: Inspection;
  readonly #subscription: string;
  #held: HeldLock | undefined;

  constructor(inspection: Inspection, subscription: string) {
    this.#inspection = inspection;
    this.#subscription = subscription;
  }

  /**
   * Call before each copy. Afterwards, the inspection knows which letters other commands have replaced.
   * @returns false if the command was stopped, or has waited too long. The inspection then reports a shortfall.
   */
  async hold(partition: string): Promise<boolean> {
    const { transport } = this.#inspection;
    if (transport.exclusiveReader === undefined) return true;
    if (this.#held?.partition === partition && !this.#held.wasLost) return true;
    // Two commands cannot wait for each other, because each holds one partition at a time.
    await this.close();
    const reader = await this.#waitForReader(partition);
    if (reader === undefined) return false;
    const held: HeldLock = { partition, reader, wasLost: false };
    reader.onState(({ state }) => {
      if (state === 'lost') held.wasLost = true;
    });
    this.#held = held;
    this.#inspection.forgetAcknowledgements(partition);
    return true;
  }

  async close(): Promise<void> {
    const held = this.#held;
    this.#held = undefined;
    await held?.reader.close();
  }

  async #waitForReader(partition: string): Promise<TopicReader | undefined> {
    const inspection = this.#inspection;
    const { clock, signal } = inspection;
    const deadlineMs = clock.elapsedMs() + WAIT_LIMIT_MS;
    while (!signal.aborted) {
      const reader = await retryOnTransientError(() => this.#openUnlessBusy(partition), inspection);
      if (reader !== undefined) return reader;
      inspection.note('Another command was running retries of the same handler, so this one waited for it.');
      if (clock.elapsedMs() >= deadlineMs) {
        inspection.noteShortfall(
          `The other command still holds the retries on ${partition}. Let it finish or stop it, and run this command again.`,
        );
        break;
      }
      await sleep(clock, POLL_INTERVAL_MS, signal);
    }
    return undefined;
  }

  async #openUnlessBusy(partition: string): Promise<TopicReader | undefined> {
    try {
      return await this.#inspection.transport.exclusiveReader?.(partition, `retries-${this.#subscription}`);
    } catch (error) {
      if (!(error instanceof TransportError && error.code === 'CONSUMER_BUSY')) throw error;
      if (!error.message.includes(CONSUMER_LIMIT_TEXT)) return undefined;
      throw new TransportError('CONSUMER_BUSY', error.message, { retriable: false, cause: error });
    }
  }
}
