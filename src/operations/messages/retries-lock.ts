// Lets one command at a time copy the retry letters of a subscription on a partition.
//
// The lock is a reader with a fixed name. The broker admits one such reader, and frees the name when its connection ends.
// If a limit of the topic has no room for that reader, the command warns and goes on without it.
import { TransportError } from '../../core/base/errors.js';
import { minutes, seconds } from '../../core/base/options.js';
import { sleep } from '../../core/base/waits.js';
import { READER_SUBSCRIPTION_PREFIX } from '../../core/message/subscription-spec.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { TopicReader, Transport } from '../../ports/transport.js';
import { toTopicUrlPath } from '../../transports/wire/network/broker-http.js';
import type { WireTransport } from '../../transports/wire/wire-transport.js';
import { retryOnTransientError } from '../dead-letters/transient-retry.js';
import type { Inspection } from './inspection.js';

/** The other command needs about a minute for 3,000 letters. */
const WAIT_LIMIT_MS = minutes(10);
/** Pulsar logs a warning for each refusal. */
const POLL_INTERVAL_MS = seconds(1);
/** Only the text identifies a limit. Pulsar reports those on consumers with the code of a busy subscription. */
const REFUSAL_BY_LIMIT: Readonly<Record<string, string>> = {
  maxConsumersPerTopic: 'Topic reached max consumers limit',
  maxSameAddressConsumersPerTopic: 'Topic reached max same address consumers limit',
  maxSubscriptionsPerTopic: 'Exceed the maximum number of subscriptions',
};

interface Turn {
  readonly partition: string;
  readonly reader?: TopicReader | undefined;
  /** The broker's setting that has left no room for the reader. */
  readonly fullLimit?: string;
  /** Another command may have held the lock before the reader reconnected. */
  wasLost: boolean;
}

interface TopicStats {
  readonly subscriptions: Readonly<Record<string, { readonly consumers: readonly unknown[] }>>;
}

export class RetriesLock {
  readonly #inspection: Inspection;
  readonly #readerName: string;
  #turn: Turn | undefined;

  constructor(inspection: Inspection, subscription: string) {
    this.#inspection = inspection;
    this.#readerName = `retries-${subscription}`;
  }

  /**
   * Call before each copy. Afterwards, the inspection knows which letters other commands have replaced.
   * @param openConsumer opens the consumer that acknowledges, unless it is open. A waiting command must not open it,
   * because it could take the room that the lock's holder needs.
   * @returns false if the command was stopped, or has waited too long. The inspection then reports a shortfall.
   */
  async hold(partition: string, openConsumer: () => Promise<unknown>): Promise<boolean> {
    if (this.#inspection.transport.exclusiveReader === undefined) return true;
    if (this.#turn?.partition === partition && !this.#turn.wasLost) return true;
    // Two commands cannot wait for each other, because each holds one partition at a time.
    await this.close();
    if (!(await this.#waitForTurn(partition))) return false;
    await this.#openBesideLock(openConsumer);
    // Another command may have taken the lock, or made room for it, while the consumer opened.
    if (!this.#isHeld && !(await this.#waitForTurn(partition))) return false;
    const fullLimit = this.#turn?.fullLimit;
    if (fullLimit !== undefined) {
      this.#inspection.note(
        `A limit of ${withoutPartition(partition)} leaves no room for a lock, so overlapping commands can repeat retries. Raise ${fullLimit}.`,
      );
    }
    this.#inspection.forgetAcknowledgements(partition);
    return true;
  }

  async close(): Promise<void> {
    const turn = this.#turn;
    this.#turn = undefined;
    await turn?.reader?.close();
  }

  get #isHeld(): boolean {
    return this.#turn?.reader !== undefined;
  }

  /** Releases the lock if it has taken the last room under a consumer limit. */
  async #openBesideLock(openConsumer: () => Promise<unknown>): Promise<void> {
    try {
      await openConsumer();
    } catch (error) {
      if (!this.#isHeld || fullLimitOf(error) === undefined) throw error;
      await this.close();
      await openConsumer();
    }
  }

  async #waitForTurn(partition: string): Promise<boolean> {
    const inspection = this.#inspection;
    const { clock, signal } = inspection;
    const deadlineMs = clock.elapsedMs() + WAIT_LIMIT_MS;
    while (!signal.aborted) {
      this.#turn = await retryOnTransientError(() => this.#takeTurnUnlessBusy(partition), inspection);
      if (this.#turn !== undefined) return true;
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

  async #takeTurnUnlessBusy(partition: string): Promise<Turn | undefined> {
    let reader: TopicReader | undefined;
    try {
      reader = await this.#inspection.transport.exclusiveReader?.(partition, this.#readerName);
    } catch (error) {
      const fullLimit = fullLimitOf(error);
      if (fullLimit === undefined && !isConsumerBusy(error)) throw error;
      if (fullLimit === undefined || (await this.#hasHolder(partition))) return undefined;
      return { partition, fullLimit, wasLost: false };
    }
    const turn: Turn = { partition, reader, wasLost: false };
    reader?.onState(({ state }) => {
      if (state === 'lost') turn.wasLost = true;
    });
    return turn;
  }

  /** Pulsar checks the consumer limits first, so its refusal does not say whether another command holds the lock. */
  async #hasHolder(partition: string): Promise<boolean> {
    const transport: Transport = this.#inspection.transport;
    const { client } = transport as Partial<WireTransport>;
    if (client === undefined) return false;
    const stats = (await client.inspector.adminRequest(`${toTopicUrlPath(partition)}/stats`)) as TopicStats;
    // With `subscriptionAuthMode=Prefix`, the name starts with the role.
    const suffix = READER_SUBSCRIPTION_PREFIX + this.#readerName;
    return Object.entries(stats.subscriptions).some(
      ([name, { consumers }]) => name.endsWith(suffix) && consumers.length > 0,
    );
  }
}

function isConsumerBusy(error: unknown): boolean {
  return error instanceof TransportError && error.code === 'CONSUMER_BUSY';
}

function fullLimitOf(error: unknown): string | undefined {
  if (!(error instanceof TransportError)) return undefined;
  return Object.entries(REFUSAL_BY_LIMIT).find(([, refusal]) => error.message.includes(refusal))?.[0];
}
