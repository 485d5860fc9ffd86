// Decides which outcomes share a transaction under `transactional: { group: true }`. No timer is involved: a transaction
// begins as soon as an outcome is ready, and takes the outcomes that are waiting when the coordinator has opened it.
import { formatMessageId } from '../../core/message/message-id.js';
import { afterMicrotasks } from '../../system/after-microtasks.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';

/** Outgoing messages per transaction. An outcome that exceeds a limit by itself gets its own transaction. */
const MAX_GROUP_MESSAGES = 250;
const MAX_GROUP_BYTES = 1024 * 1024;
/** Enough to overlap the round trips of a transaction. More would only make the groups smaller. */
const MAX_OPEN_TRANSACTIONS_PER_QUEUE = 8;
const MAX_OPEN_TRANSACTIONS = 64;

export interface GroupMember {
  readonly record: DeliveryRecord;
  /** Its outgoing messages are encoded. */
  readonly pending: PendingSettlement;
}

/**
 * Runs one transaction, and never rejects.
 * @param first the member that the transaction begins for.
 * @param takeMembers must be called once, when the transaction has begun or failed to begin.
 */
export type RunTransaction<M> = (first: M, takeMembers: () => readonly M[]) => Promise<void>;

/** Outcomes that publish to the same topics, so that a failing topic delays only the messages that need it. */
interface GroupQueue<M> {
  readonly key: string;
  readonly maxMembers: number;
  readonly waiting: M[];
  /** Transactions that have not taken their members yet. */
  beginning: number;
  open: number;
}

export class TransactionGroups<M extends GroupMember> {
  readonly #runTransaction: RunTransaction<M>;
  readonly #maxOpenPerQueue: number;
  readonly #queues = new Map<string, GroupQueue<M>>();
  /** The queues that may need another transaction, longest waiting first. */
  readonly #readyQueues = new Set<GroupQueue<M>>();
  /** Set for messages whose group has failed. They never share a transaction with new messages again. */
  readonly #sizeLimits = new WeakMap<DeliveryRecord, number>();
  #openTransactions = 0;
  #isScheduled = false;

  constructor(concurrency: number, runTransaction: RunTransaction<M>) {
    this.#maxOpenPerQueue = Math.min(concurrency, MAX_OPEN_TRANSACTIONS_PER_QUEUE);
    this.#runTransaction = runTransaction;
  }

  add(member: M): void {
    const limit = this.#sizeLimits.get(member.record);
    const topics = outputTopicsOf(member.pending);
    const key = limit === undefined ? topics : `${limit} ${topics}`;
    let queue = this.#queues.get(key);
    if (queue === undefined) {
      queue = { key, maxMembers: limit ?? MAX_GROUP_MESSAGES, waiting: [], beginning: 0, open: 0 };
      this.#queues.set(key, queue);
    }
    queue.waiting.push(member);
    this.#schedule(queue);
  }

  /** Spreads the next try of these members over several groups. Repeated failures leave the culprit alone. */
  split(members: readonly GroupMember[], parts: number): void {
    const limit = Math.ceil(members.length / parts);
    for (const { record } of members) this.#sizeLimits.set(record, limit);
  }

  #schedule(queue: GroupQueue<M>): void {
    if (this.#needsTransaction(queue)) this.#readyQueues.add(queue);
    if (this.#isScheduled || this.#readyQueues.size === 0) return;
    this.#isScheduled = true;
    afterMicrotasks(() => this.#beginReadyGroups());
  }

  #needsTransaction({ waiting, beginning, open, maxMembers }: GroupQueue<M>): boolean {
    return waiting.length > beginning * maxMembers && open < this.#maxOpenPerQueue;
  }

  #beginReadyGroups(): void {
    this.#isScheduled = false;
    for (const queue of this.#readyQueues) {
      if (this.#openTransactions >= MAX_OPEN_TRANSACTIONS) return;
      this.#readyQueues.delete(queue);
      const first = queue.waiting[queue.beginning * queue.maxMembers];
      if (first === undefined || !this.#needsTransaction(queue)) continue;
      void this.#transact(queue, first);
      this.#readyQueues.add(queue);
    }
  }

  async #transact(queue: GroupQueue<M>, first: M): Promise<void> {
    this.#openTransactions++;
    queue.open++;
    queue.beginning++;
    await this.#runTransaction(first, () => {
      queue.beginning--;
      const members = queue.waiting.splice(0, groupSize(queue));
      this.#schedule(queue);
      return members;
    });
    this.#openTransactions--;
    if (--queue.open === 0 && queue.waiting.length === 0) this.#queues.delete(queue.key);
    this.#schedule(queue);
  }
}

/** How many of the oldest members fit into one transaction. */
function groupSize({ waiting, maxMembers }: GroupQueue<GroupMember>): number {
  const inputs = new Set<string>();
  let messages = 0;
  let bytes = 0;
  for (const { record, pending } of waiting) {
    for (const { message } of pending.publishes ?? []) {
      messages++;
      bytes += message.payload?.length ?? 0;
    }
    const isFull = inputs.size === maxMembers || messages > MAX_GROUP_MESSAGES || bytes > MAX_GROUP_BYTES;
    // After a reconnect, two runs can have the same input. The broker detects that only in separate transactions.
    const input = `${record.message.id.topic} ${formatMessageId(record.message.id)}`;
    if (inputs.size > 0 && (isFull || inputs.has(input))) break;
    inputs.add(input);
  }
  return inputs.size;
}

function outputTopicsOf({ publishes = [] }: PendingSettlement): string {
  const [first] = publishes;
  if (first !== undefined && publishes.length === 1) return first.topic;
  return [...new Set(publishes.map(({ topic }) => topic))].sort().join(' ');
}
