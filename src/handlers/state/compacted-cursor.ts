// Acknowledges a `readCompacted` subscription cumulatively, up to its oldest unsettled message. Individual acknowledgements
// never get the cursor past the entries that compaction removed. After a restart, the broker would then deliver the
// compacted values again, but not the newer ones that were acknowledged.
import { groupIdsByTopic } from '../../core/client/topic-parts.js';
import { compareMessageIds, formatMessageId, type MessageId } from '../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Subscription } from '../../ports/transport.js';
import type { DeliveryRecord } from './delivery-record.js';

/** The progress on one connection. Exclusive and Failover deliver each topic in order. */
interface TopicProgress {
  /** For each unsettled message, oldest first, the message that arrived before it. */
  readonly predecessorByUnsettledId: Map<string, MessageId | undefined>;
  /** For each key, its newest handled message that the cursor has not passed. */
  readonly handledByKey: Map<string, MessageId>;
  newest: MessageId;
  confirmed: MessageId | undefined;
}

export class CompactedCursor implements Pick<Subscription, 'acknowledge'> {
  readonly #subscription: Pick<Subscription, 'acknowledgeCumulative'>;
  readonly #progressByTopic: Map<string, TopicProgress> = new Map();
  /** By topic and key, the oldest ordered delivery that was in progress at the latest disconnect. */
  readonly #survivorsByTopic: Map<string, Map<string, DeliveryRecord>> = new Map();
  #runsBeforeReplay: readonly DeliveryRecord[] = [];

  constructor(subscription: Pick<Subscription, 'acknowledgeCumulative'>) {
    this.#subscription = subscription;
  }

  onReceived(id: MessageId): void {
    const progress = this.#progressByTopic.get(id.topic);
    if (progress !== undefined && compareMessageIds(id, progress.newest) > 0) {
      progress.predecessorByUnsettledId.set(formatMessageId(id), progress.newest);
      progress.newest = id;
    } else if (progress === undefined || progress.predecessorByUnsettledId.size === 0) {
      // The first message, or a replay from an earlier position.
      const predecessorByUnsettledId = new Map([[formatMessageId(id), undefined]]);
      this.#progressByTopic.set(id.topic, {
        predecessorByUnsettledId,
        handledByKey: new Map(),
        newest: id,
        confirmed: undefined,
      });
    }
  }

  /** Resolves at once for messages behind an unsettled one. They are redelivered with it, in order. */
  async acknowledge(ids: readonly MessageId[]): Promise<void> {
    const groups = [...groupIdsByTopic(ids, ({ topic }) => this.#progressByTopic.get(topic))];
    await Promise.all(groups.map(async ([progress, settled]) => progress && this.#advance(progress, settled)));
  }

  /** Whether the message holds back the cursor. */
  waitsFor(id: MessageId): boolean {
    return this.#progressByTopic.get(id.topic)?.predecessorByUnsettledId.has(formatMessageId(id)) === true;
  }

  /** Whether the message came from a lost connection and has not arrived again. Older values may run before it does. */
  awaitsReplayOf(id: MessageId): boolean {
    const progress = this.#progressByTopic.get(id.topic);
    return progress === undefined || compareMessageIds(id, progress.newest) > 0;
  }

  /** Whether a newer value of the key is still in progress. The message has then run already, and must not follow it. */
  isSuperseded(message: ReceivedMessage): boolean {
    const key = effectiveOrderingKey(message);
    const survivor = key === undefined ? undefined : this.#survivorsByTopic.get(message.id.topic)?.get(key);
    return (
      survivor !== undefined && survivor.state !== 'ended' && compareMessageIds(message.id, survivor.message.id) < 0
    );
  }

  /** Call when a handler without `ordering` has applied the message. */
  onHandled(message: ReceivedMessage): void {
    const key = effectiveOrderingKey(message);
    if (key === undefined || !this.waitsFor(message.id) || this.isOvertaken(message)) return;
    const handledByKey = this.#progressByTopic.get(message.id.topic)?.handledByKey;
    handledByKey?.delete(key);
    handledByKey?.set(key, message.id);
  }

  /** Whether a newer value of the key was applied while the message waited. */
  isOvertaken(message: ReceivedMessage): boolean {
    const key = effectiveOrderingKey(message);
    const handled = key === undefined ? undefined : this.#progressByTopic.get(message.id.topic)?.handledByKey.get(key);
    return handled !== undefined && compareMessageIds(message.id, handled) < 0;
  }

  /** @param survivors with `ordering: 'key'`, the topic's deliveries that are still in progress. */
  connectionLost(topic: string, survivors: readonly DeliveryRecord[] = []): void {
    this.#progressByTopic.delete(topic);
    const oldestByKey = new Map<string, DeliveryRecord>();
    for (const record of survivors.toSorted((a, b) => compareMessageIds(b.message.id, a.message.id))) {
      const key = effectiveOrderingKey(record.message);
      if (key !== undefined) oldestByKey.set(key, record);
    }
    this.#survivorsByTopic.set(topic, oldestByKey);
  }

  /** Holds back the replay until these runs have ended, so that they are repeated after the older values of their keys. */
  replayAfter(running: readonly DeliveryRecord[]): void {
    this.#runsBeforeReplay = [...this.#runsBeforeReplay, ...running];
  }

  get holdsBackReplay(): boolean {
    if (this.#runsBeforeReplay.length === 0) return false;
    this.#runsBeforeReplay = this.#runsBeforeReplay.filter(({ state }) => state === 'running');
    return this.#runsBeforeReplay.length > 0;
  }

  async #advance(progress: TopicProgress, settled: readonly MessageId[]): Promise<void> {
    const { predecessorByUnsettledId: unsettled, newest } = progress;
    for (const id of settled) unsettled.delete(formatMessageId(id));
    const [target] = unsettled.size === 0 ? [newest] : unsettled.values();
    if (target === undefined || target === progress.confirmed) return;
    for (const [key, id] of progress.handledByKey) {
      if (compareMessageIds(id, target) > 0) break;
      progress.handledByKey.delete(key);
    }
    await this.#subscription.acknowledgeCumulative(target);
    progress.confirmed = target;
  }
}
