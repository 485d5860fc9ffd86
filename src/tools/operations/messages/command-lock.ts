// Lets one command at a time work on a partition.
//
// The lock is a reader with a fixed name. The broker admits one such reader, and frees the name when its connection ends.
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import { READER_SUBSCRIPTION_PREFIX } from '../../../core/message/subscription-spec.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import type { TopicReader, Transport } from '../../../ports/transport.js';
import { toTopicUrlPath } from '../../../pulsar/client/network/broker-http.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { retryOnTransientError } from '../dead-letters/transient-retry.js';
import type { Inspection } from './inspection.js';

/** Only the text identifies a limit. Pulsar reports those on consumers with the code of a busy subscription. */
const REFUSAL_BY_LIMIT: Readonly<Record<string, string>> = {
  maxConsumersPerTopic: 'Topic reached max consumers limit',
  maxSameAddressConsumersPerTopic: 'Topic reached max same address consumers limit',
  maxSubscriptionsPerTopic: 'Exceed the maximum number of subscriptions',
};

interface Turn {
  readonly partition: string;
  readonly reader: TopicReader;
  /** Another command may have held the lock before the reader reconnected. */
  wasLost: boolean;
}

interface TopicStats {
  readonly subscriptions: Readonly<Record<string, { readonly consumers: readonly unknown[] }>>;
}

export class CommandLock {
  readonly #inspection: Inspection;
  readonly #readerName: string;
  #turn: Turn | undefined;

  constructor(inspection: Inspection, readerName: string) {
    this.#inspection = inspection;
    this.#readerName = readerName;
  }

  isHeld(partition: string): boolean {
    return this.#turn?.partition === partition && !this.#turn.wasLost;
  }

  /**
   * Releases any other partition first, so that two commands cannot wait for each other.
   * @returns false if another command holds the lock
   * @throws PulseworkError ILLEGAL_STATE if a limit of the topic leaves no room for the lock
   */
  async tryAcquire(partition: string): Promise<boolean> {
    await this.close();
    const reader = await retryOnTransientError(() => this.#openReaderUnlessBusy(partition), this.#inspection);
    if (reader === undefined) return false;
    const turn: Turn = { partition, reader, wasLost: false };
    reader.onState(({ state }) => {
      if (state === 'lost') turn.wasLost = true;
    });
    this.#turn = turn;
    return true;
  }

  async close(): Promise<void> {
    const turn = this.#turn;
    this.#turn = undefined;
    await turn?.reader.close();
  }

  async #openReaderUnlessBusy(partition: string, isRepeat: boolean = false): Promise<TopicReader | undefined> {
    const { transport } = this.#inspection;
    if (transport.exclusiveReader === undefined) {
      throw new PulseworkError('NOT_SUPPORTED', `the ${transport.name} transport has no lock for this command`);
    }
    try {
      return await transport.exclusiveReader(partition, this.#readerName);
    } catch (error) {
      const fullLimit = fullLimitOf(error);
      if (fullLimit === undefined && !isConsumerBusy(error)) throw error;
      if (fullLimit === undefined || (await this.#hasHolder(partition))) return undefined;
      // The holder may have left between the refusal and the look at the topic.
      if (!isRepeat) return this.#openReaderUnlessBusy(partition, true);
      throw new PulseworkError(
        'ILLEGAL_STATE',
        `a limit of ${withoutPartition(partition)} leaves no room for the lock that keeps two commands from running a message twice; raise ${fullLimit}`,
      );
    }
  }

  /** Pulsar checks the consumer limits first, so its refusal does not say whether another command holds the lock. */
  async #hasHolder(partition: string): Promise<boolean> {
    const transport: Transport = this.#inspection.transport;
    const { client } = transport as Partial<WireTransport>;
    if (client?.inspector.adminUrl === undefined) return false;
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
