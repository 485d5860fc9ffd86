// Tracks the current connection of each topic, to tell whether this worker still owns a message. After a disconnect,
// the broker redelivers messages in order.
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { SubscriptionState } from '../../ports/transport.js';

interface Attachment {
  readonly connection: number;
  readonly attached: boolean;
  /** Whether the broker supports ordered nacks. */
  readonly keepsOrder: boolean;
  /** Whether consumption is suspended because required ordered nacks are unsupported (K-50). */
  readonly suspended: boolean;
}

export class TopicConnections {
  /** By full topic or partition name. */
  readonly #topics = new Map<string, Attachment>();

  /** Full names of the topics that are attached now, without partitions. */
  get attached(): readonly string[] {
    return [...new Set(this.partitions.map(withoutPartition))];
  }

  /** Full names of the topics and partitions that are attached now. */
  get partitions(): readonly string[] {
    return [...this.#topics].flatMap(([topic, { attached }]) => (attached ? [topic] : []));
  }

  /** Full names of the suspended topics and partitions. */
  get suspended(): readonly string[] {
    return [...this.#topics].filter(([, { attached, suspended }]) => attached && suspended).map(([topic]) => topic);
  }

  set({ topic, connection, state, orderedNegativeAck = false }: SubscriptionState): void {
    const suspended = state === 'suspended';
    this.#topics.set(topic, { connection, attached: true, keepsOrder: orderedNegativeAck, suspended });
  }

  /** False when it was not attached. */
  markDisconnected(topic: string): boolean {
    const known = this.#topics.get(topic);
    if (known?.attached !== true) return false;
    this.#topics.set(topic, { ...known, attached: false });
    return true;
  }

  /** Whether the message's connection is still open. */
  isConnected({ id, connection }: ReceivedMessage): boolean {
    const known = this.#topics.get(id.topic);
    return known?.attached === true && known.connection === connection;
  }

  /** Whether the message's topic is attached on a newer connection. */
  hasReconnected({ id, connection }: ReceivedMessage): boolean {
    const known = this.#topics.get(id.topic);
    return known?.attached === true && known.connection > connection;
  }

  /** Whether the message's connection is still open and its broker supports ordered nacks. */
  keepsOrder(message: ReceivedMessage): boolean {
    return this.isConnected(message) && this.#topics.get(message.id.topic)?.keepsOrder === true;
  }

  /**
   * Whether the message came from a lost connection. Accepting it would overtake earlier messages that await
   * redelivery.
   */
  isOutdated({ id, connection }: ReceivedMessage): boolean {
    const known = this.#topics.get(id.topic);
    if (known === undefined) return false;
    return known.attached ? connection < known.connection : connection <= known.connection;
  }
}
