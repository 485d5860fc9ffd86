// Acknowledges the finished prefix of a partition cumulatively in a transaction. The broker withholds individually
// acknowledged messages while their transaction is open, so after a crash the next worker would start with later ones.
import { type MessageId, sameEntry } from '../../core/message/message-id.js';
import type { Transaction } from '../../ports/transaction.js';
import type { Subscription } from '../../ports/transport.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';

type Position = Pick<MessageId, 'ledgerId' | 'entryId'>;

interface CommittedPrefix {
  readonly transaction: Transaction;
  readonly last: ArrivedMessage;
}

export class PrefixAcknowledger {
  readonly #subscription: Subscription;
  readonly #registry: Pick<DeliveryRegistry, 'wasJustAcknowledged'>;
  /** Saves asking the broker for its position before each transaction. */
  readonly #latestByTopic: Map<string, CommittedPrefix> = new Map();

  constructor(subscription: Subscription, registry: Pick<DeliveryRegistry, 'wasJustAcknowledged'>) {
    this.#subscription = subscription;
    this.#registry = registry;
  }

  /** @param messages of one partition, in order. */
  async acknowledge(messages: readonly ArrivedMessage[], transaction: Transaction): Promise<void> {
    const ids = messages.map(({ id }) => id);
    const entries = lastIdsOfWholeEntries(ids);
    const [first] = entries;
    const last = messages.at(-1);
    if (first === undefined || last === undefined || !(await this.#isPrefix(entries, last)))
      return this.#subscription.acknowledge(ids, { transaction });
    // The broker checks only the named entry for a conflict, and another worker may have committed just the first ones.
    if (entries.length > 1) await this.#subscription.acknowledgeCumulative(first, { transaction });
    await this.#subscription.acknowledgeCumulative(last.id, { transaction });
    this.#latestByTopic.set(last.id.topic, { transaction, last });
  }

  /** A gap may be a message that another transaction withholds. It would be lost if that transaction aborted. */
  async #isPrefix(entries: readonly MessageId[], { id: { topic }, connection }: ArrivedMessage): Promise<boolean> {
    const follow = (start: Position): boolean =>
      entries.every((entry, i) => this.#isNext(entries[i - 1] ?? start, entry));
    const latest = this.#latestByTopic.get(topic);
    if (latest?.transaction.state === 'committed' && latest.last.connection === connection && follow(latest.last.id))
      return true;
    // After a failure, the acknowledgement reports the cause.
    const position = await this.#subscription.markDeletePosition?.(topic).catch(() => undefined);
    return position !== undefined && follow(position);
  }

  #isNext(previous: Position, entry: MessageId): boolean {
    if (entry.ledgerId !== previous.ledgerId || entry.entryId <= previous.entryId) return false;
    for (let entryId = previous.entryId + 1; entryId < entry.entryId; entryId++)
      if (!this.#registry.wasJustAcknowledged({ ...entry, entryId })) return false;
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
