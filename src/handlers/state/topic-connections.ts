// Tracks the current connection of each topic, to tell whether this worker still owns a message. After a disconnect,
// the broker redelivers messages in order.
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { SubscriptionState } from '../../ports/transport.js';

interface TopicConnection {
  readonly generation: number;
  readonly isConnected: boolean;
  /** Whether the broker supports ordered nacks. */
  readonly supportsOrderedNacks: boolean;
  /** Whether consumption is suspended because required ordered nacks are unsupported (K-50). */
  readonly isConsumptionSuspended: boolean;
}

export class TopicConnections {
  /** By full topic or partition name. */
  readonly #connectionByTopic = new Map<string, TopicConnection>();

  /** Full names of the topics that are attached now, without partitions. */
  get connectedTopics(): readonly string[] {
    return [...new Set(this.connectedPartitions.map(withoutPartition))];
  }

  /** Full names of the topics and partitions that are attached now. */
  get connectedPartitions(): readonly string[] {
    return [...this.#connectionByTopic].flatMap(([topic, { isConnected }]) => (isConnected ? [topic] : []));
  }

  /** Full names of the suspended topics and partitions. */
  get suspendedPartitions(): readonly string[] {
    return [...this.#connectionByTopic]
      .filter(([, { isConnected, isConsumptionSuspended }]) => isConnected && isConsumptionSuspended)
      .map(([topic]) => topic);
  }

  set({ topic, connection, state, orderedNegativeAck = false }: SubscriptionState): void {
    const suspended = state === 'suspended';
    this.#connectionByTopic.set(topic, {
      generation: connection,
      isConnected: true,
      supportsOrderedNacks: orderedNegativeAck,
      isConsumptionSuspended: suspended,
    });
  }

  /** False when it was not attached. */
  markDisconnected(topic: string): boolean {
    const known = this.#connectionByTopic.get(topic);
    if (known?.isConnected !== true) return false;
    this.#connectionByTopic.set(topic, { ...known, isConnected: false });
    return true;
  }

  /** Whether the message's connection is still open. */
  isConnected({ id, connection }: ReceivedMessage): boolean {
    const known = this.#connectionByTopic.get(id.topic);
    return known?.isConnected === true && known.generation === connection;
  }

  /** Whether the message's topic is attached on a newer connection. */
  hasReconnected({ id, connection }: ReceivedMessage): boolean {
    const known = this.#connectionByTopic.get(id.topic);
    return known?.isConnected === true && known.generation > connection;
  }

  /** Whether the message's connection is still open and its broker supports ordered nacks. */
  supportsOrderedNacks(message: ReceivedMessage): boolean {
    return this.isConnected(message) && this.#connectionByTopic.get(message.id.topic)?.supportsOrderedNacks === true;
  }

  /**
   * Whether the message came from a lost connection. Accepting it would overtake earlier messages that await
   * redelivery.
   */
  isFromLostConnection({ id, connection }: ReceivedMessage): boolean {
    const known = this.#connectionByTopic.get(id.topic);
    if (known === undefined) return false;
    return known.isConnected ? connection < known.generation : connection <= known.generation;
  }
}
