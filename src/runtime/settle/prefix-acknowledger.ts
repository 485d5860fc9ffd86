// Acknowledges the finished prefix of a partition cumulatively in a transaction. The broker withholds individually
// acknowledged messages while their transaction is open, so after a crash the next worker would start with later ones.
// The broker detects no conflict between a cumulative and an individual acknowledgement. A worker therefore acknowledges only
// while it is the active consumer, and checks for its predecessor's cumulative acknowledgement before an individual one.
import { type MessageId, sameEntry } from '../../core/message/message-id.js';
import type { Transaction } from '../../ports/transaction.js';
import type { Subscription } from '../../ports/transport.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { toError, TransportError } from '../../core/base/errors.js';
import type { ResolvedTransactionalOptions } from '../../core/handler/transactional-options.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { TransactionRunner } from '../publish/transaction-runner.js';

type Position = Pick<MessageId, 'ledgerId' | 'entryId'>;

interface CommittedPrefix {
  readonly transaction: Transaction;
  readonly last: ArrivedMessage;
}

export interface PrefixAcknowledgerOptions {
  readonly subscription: Subscription;
  readonly registry: Pick<DeliveryRegistry, 'wasJustAcknowledged'>;
  readonly connections: TopicConnections;
  readonly runner: TransactionRunner;
  readonly transactional: ResolvedTransactionalOptions;
}

export class PrefixAcknowledger {
  readonly #options: PrefixAcknowledgerOptions;
  /** The latest connection on which no other worker's cumulative acknowledgement was pending. */
  readonly #checkedConnectionByTopic: Map<string, number> = new Map();
  /** Saves asking the broker for its position before each transaction. */
  readonly #latestByTopic: Map<string, CommittedPrefix> = new Map();

  constructor(options: PrefixAcknowledgerOptions) {
    this.#options = options;
  }

  /** @param messages of one partition, in order. */
  async acknowledge(messages: readonly ArrivedMessage[], transaction: Transaction): Promise<void> {
    const { subscription } = this.#options;
    const ids = messages.map(({ id }) => id);
    const entries = lastIdsOfWholeEntries(ids);
    const [first] = entries;
    const last = messages.at(-1);
    if (last === undefined) return;
    const isPrefix = first !== undefined && (await this.#isPrefix(entries, last));
    this.#checkStillActive(messages);
    if (isPrefix) {
      // The broker checks only the named entry for a conflict, and another worker may have committed just the first ones.
      if (entries.length > 1) await subscription.acknowledgeCumulative(first, { transaction });
      await subscription.acknowledgeCumulative(last.id, { transaction });
      this.#latestByTopic.set(last.id.topic, { transaction, last });
    } else {
      if (this.#checkedConnectionByTopic.get(last.id.topic) !== last.connection)
        await this.#checkForCumulativeAck(last.id);
      await subscription.acknowledge(ids, { transaction });
    }
    this.#checkedConnectionByTopic.set(last.id.topic, last.connection);
    this.#checkStillActive(messages);
  }

  #checkStillActive(messages: readonly ArrivedMessage[]): void {
    if (!messages.every((message) => this.#options.connections.isConnected(message)))
      throw new TransportError('CONNECTION_LOST', 'the partition may have moved to another worker', {
        retriable: true,
      });
  }

  /** An aborted cumulative acknowledgement has no effect. @throws TransportError TRANSACTION_CONFLICT if another is pending. */
  async #checkForCumulativeAck(id: MessageId): Promise<void> {
    const { runner, subscription, transactional } = this.#options;
    const transaction = await runner.begin(transactional.timeoutMs, false);
    const failure = await subscription.acknowledgeCumulative(id, { transaction }).then(() => undefined, toError);
    const abortFailure = await runner.end('abort', transaction);
    const error = failure ?? abortFailure;
    if (error !== undefined) throw error;
  }

  /** A gap may be a message that another transaction withholds. It would be lost if that transaction aborted. */
  async #isPrefix(entries: readonly MessageId[], { id: { topic }, connection }: ArrivedMessage): Promise<boolean> {
    const follow = (start: Position): boolean =>
      entries.every((entry, i) => this.#isNext(entries[i - 1] ?? start, entry));
    const latest = this.#latestByTopic.get(topic);
    if (latest?.transaction.state === 'committed' && latest.last.connection === connection && follow(latest.last.id))
      return true;
    // After a failure, the acknowledgement reports the cause.
    const position = await this.#options.subscription.markDeletePosition?.(topic).catch(() => undefined);
    return position !== undefined && follow(position);
  }

  #isNext(previous: Position, entry: MessageId): boolean {
    if (entry.ledgerId !== previous.ledgerId || entry.entryId <= previous.entryId) return false;
    for (let entryId = previous.entryId + 1; entryId < entry.entryId; entryId++)
      if (!this.#options.registry.wasJustAcknowledged({ ...entry, entryId })) return false;
    return true;
  }
}

/** Empty if a producer batch is incomplete. By default, a broker forgets a cumulative acknowledgement inside one. */
function lastIdsOfWholeEntries(ids: readonly MessageId[]): readonly MessageId[] {
  const lastIds: MessageId[] = [];
  let previous: MessageId | undefined;
  for (const id of ids) {
    if (
      previous === undefined ? id.batchIndex > 0 : !sameEntry(previous, id) || id.batchIndex !== previous.batchIndex + 1
    )
      return [];
    previous = id.batchIndex + 1 < id.batchSize ? id : undefined;
    if (previous === undefined) lastIds.push(id);
  }
  return previous === undefined ? lastIds : [];
}
