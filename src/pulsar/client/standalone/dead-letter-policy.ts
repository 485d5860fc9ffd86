// Pulsar's dead letter policy for the standalone consumer. A message on its last delivery is kept until it is
// acknowledged. If it is due for redelivery instead, it is published to the dead letter topic.
import { checkOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { EntryMap } from '../../../core/client/entry-map.js';
import {
  MessageCopyPublisher,
  copyMessageWithContent,
  type MessageCopyTransport,
} from '../../../core/client/message-copies.js';
import { WriterSchemas } from '../../../core/client/writer-schemas.js';
import { copyMessage } from '../../../core/message/copy-bytes.js';
import { formatMessageId, type MessageId } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { copyProperties } from '../../../core/message/properties.js';
import { supportsIndividualRedelivery, type SubscriptionType } from '../../../core/message/subscription-spec.js';
import { deadLetterTopicName, fullTopicName, withoutPartition } from '../../../core/message/topic-name.js';

export interface DeadLetterPolicy {
  /** Redeliveries after the first delivery, at least 1. A message is received `maxRedeliverCount + 1` times. */
  readonly maxRedeliverCount: number;
  /** @default `<topic>-<subscription>-DLQ` */
  readonly deadLetterTopic?: string | undefined;
  /**
   * A subscription to create on the dead letter topic, so that the broker retains the messages. `false` creates none.
   * @default the consumer's subscription
   */
  readonly initialSubscriptionName?: string | false | undefined;
}

const DEAD_LETTER_POLICY_OPTIONS = {
  maxRedeliverCount: option.positiveInteger({ required: 'a positive integer' }),
  deadLetterTopic: option.checkedSeparately(),
  initialSubscriptionName: option.custom((check, name, value) => {
    if (value !== false) check.nonEmptyString(name, value);
  }),
} satisfies OptionTable<DeadLetterPolicy>;

/** @throws PulseworkError TOPIC_NAME_INVALID */
export function checkDeadLetterPolicy(
  policy: DeadLetterPolicy | undefined,
  type: SubscriptionType,
  check: OptionChecker,
): void {
  if (policy === undefined || !check.object('deadLetterPolicy', policy)) return;
  checkOptions(DEAD_LETTER_POLICY_OPTIONS, policy, check, 'deadLetterPolicy.');
  const { deadLetterTopic } = policy;
  if (deadLetterTopic !== undefined) fullTopicName(deadLetterTopic);
  if (!supportsIndividualRedelivery(type)) {
    check.problem(
      '"deadLetterPolicy" needs the type "shared" or "key-shared", because other types do not count redeliveries',
    );
  }
}

export interface DeadLetterRouterOptions {
  readonly policy: DeadLetterPolicy;
  readonly subscription: string;
  readonly transport: MessageCopyTransport;
  readonly acknowledge: (id: MessageId) => Promise<void>;
}

export class DeadLetterRouter {
  readonly #options: DeadLetterRouterOptions;
  /** Unacknowledged messages on their last delivery, by entry and batch index. */
  readonly #messagesOnLastDelivery: EntryMap<Map<number, ReceivedMessage>> = new EntryMap();
  readonly #deadLetterPublisher: MessageCopyPublisher;
  readonly #schemas: WriterSchemas;

  constructor(options: DeadLetterRouterOptions) {
    this.#options = options;
    this.#deadLetterPublisher = new MessageCopyPublisher(options.transport);
    this.#schemas = new WriterSchemas(options.transport);
  }

  get size(): number {
    return this.#messagesOnLastDelivery.size;
  }

  /** Whether the message has had all its deliveries, as after `redeliver()` or a failure in another consumer. */
  isOverLimit({ redeliveryCount }: ReceivedMessage): boolean {
    return redeliveryCount > this.#options.policy.maxRedeliverCount;
  }

  received(message: ReceivedMessage): void {
    if (message.redeliveryCount < this.#options.policy.maxRedeliverCount) return;
    const members = this.#messagesOnLastDelivery.get(message.id) ?? new Map<number, ReceivedMessage>();
    // The application may change or transfer the bytes that it receives.
    members.set(message.id.batchIndex, { ...message, ...copyMessage(message) });
    this.#messagesOnLastDelivery.set(message.id, members);
  }

  /** The messages of an entry that must be dead-lettered instead of redelivered if they fail. */
  messagesOnLastDelivery(entry: MessageId): readonly ReceivedMessage[] {
    return [...(this.#messagesOnLastDelivery.get(entry)?.values() ?? [])];
  }

  /** Without a batch index, forgets the whole entry. */
  forget(id: MessageId): void {
    const members = this.#messagesOnLastDelivery.get(id);
    members?.delete(id.batchIndex);
    if (id.batchIndex < 0 || members?.size === 0) this.#messagesOnLastDelivery.delete(id);
  }

  clear(topic: string | undefined): void {
    for (const members of this.#messagesOnLastDelivery.values()) {
      for (const { id } of members.values()) if (topic === undefined || id.topic === topic) this.forget(id);
    }
  }

  /** Publishes the dead letter, waits for its receipt, and then acknowledges the message. */
  async move(message: ReceivedMessage): Promise<void> {
    const { id, payload, key } = message;
    const { policy, subscription, acknowledge } = this.#options;
    const {
      deadLetterTopic: topic = deadLetterTopicName(id.topic, subscription),
      initialSubscriptionName: initial = subscription,
    } = policy;
    const properties = copyProperties(message.properties);
    properties['REAL_TOPIC'] ??= withoutPartition(id.topic);
    properties['ORIGIN_MESSAGE_ID'] ??= formatMessageId(id);
    const schema = await this.#schemas.schemaOfMessage(message);
    const copy = copyMessageWithContent(
      message,
      { payload, key, schema: schema === 'deleted' ? undefined : schema },
      properties,
    );
    const publish = await this.#deadLetterPublisher.preparePublish(topic, copy, {
      subscription: initial === false ? undefined : initial,
    });
    await publish();
    await acknowledge(id);
  }

  async close(): Promise<void> {
    this.#messagesOnLastDelivery.clear();
    await this.#deadLetterPublisher.close();
  }
}
