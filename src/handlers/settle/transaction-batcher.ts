// Decides which outcomes share a transaction. No timer is involved: a transaction begins as soon as an outcome is
// ready, and takes the outcomes that are waiting when the coordinator has opened it.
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

export interface TransactionGroupMember {
  readonly record: DeliveryRecord;
  /** Its outgoing messages are encoded. */
  readonly pendingSettlement: PendingSettlement;
}

/**
 * Runs one transaction, and never rejects.
 * @param first the member that the transaction begins for.
 * @param takeMembers must be called once, when the transaction has begun or failed to begin.
 */
export type RunTransaction<M> = (first: M, takeMembers: () => readonly M[]) => Promise<void>;

/** Outcomes that publish to the same topics, so that a failing topic delays only the messages that need it. */
interface GroupQueue<M> {
  readonly outputTopicsKey: string;
  readonly maxMembers: number;
  readonly waitingMembers: M[];
  /** Transactions that have not taken their members yet. */
  beginningTransactionCount: number;
  openTransactionCount: number;
}

export class TransactionBatcher<M extends TransactionGroupMember> {
  readonly #runTransaction: RunTransaction<M>;
  readonly #maxOpenTransactionsPerQueue: number;
  readonly #queueByOutputTopics = new Map<string, GroupQueue<M>>();
  /** The queues that may need another transaction, longest waiting first. */
  readonly #queuesNeedingTransaction = new Set<GroupQueue<M>>();
  /** Set for messages whose group has failed. They never share a transaction with new messages again. */
  readonly #maxGroupSizeByRecord = new WeakMap<DeliveryRecord, number>();
  #openTransactionCount = 0;
  #isBeginScheduled = false;

  constructor(concurrency: number, runTransaction: RunTransaction<M>) {
    this.#maxOpenTransactionsPerQueue = Math.min(concurrency, MAX_OPEN_TRANSACTIONS_PER_QUEUE);
    this.#runTransaction = runTransaction;
  }

  add(member: M): void {
    const limit = this.#maxGroupSizeByRecord.get(member.record);
    const topics = outputTopicsKey(member.pendingSettlement);
    const key = limit === undefined ? topics : `${limit} ${topics}`;
    let queue = this.#queueByOutputTopics.get(key);
    if (queue === undefined) {
      queue = {
        outputTopicsKey: key,
        maxMembers: limit ?? MAX_GROUP_MESSAGES,
        waitingMembers: [],
        beginningTransactionCount: 0,
        openTransactionCount: 0,
      };
      this.#queueByOutputTopics.set(key, queue);
    }
    queue.waitingMembers.push(member);
    this.#scheduleBeginIfNeeded(queue);
  }

  /** Spreads the next try of these members over several groups. Repeated failures leave the culprit alone. */
  splitGroupForRetry(members: readonly TransactionGroupMember[], parts: number): void {
    const limit = Math.ceil(members.length / parts);
    for (const { record } of members) this.#maxGroupSizeByRecord.set(record, limit);
  }

  #scheduleBeginIfNeeded(queue: GroupQueue<M>): void {
    if (this.#needsTransaction(queue)) this.#queuesNeedingTransaction.add(queue);
    if (this.#isBeginScheduled || this.#queuesNeedingTransaction.size === 0) return;
    this.#isBeginScheduled = true;
    afterMicrotasks(() => this.#beginReadyGroups());
  }

  #needsTransaction({
    waitingMembers,
    beginningTransactionCount,
    openTransactionCount,
    maxMembers,
  }: GroupQueue<M>): boolean {
    return (
      waitingMembers.length > beginningTransactionCount * maxMembers &&
      openTransactionCount < this.#maxOpenTransactionsPerQueue
    );
  }

  #beginReadyGroups(): void {
    this.#isBeginScheduled = false;
    for (const queue of this.#queuesNeedingTransaction) {
      if (this.#openTransactionCount >= MAX_OPEN_TRANSACTIONS) return;
      this.#queuesNeedingTransaction.delete(queue);
      const first = queue.waitingMembers[queue.beginningTransactionCount * queue.maxMembers];
      if (first === undefined || !this.#needsTransaction(queue)) continue;
      void this.#runGroupTransaction(queue, first);
      this.#queuesNeedingTransaction.add(queue);
    }
  }

  async #runGroupTransaction(queue: GroupQueue<M>, first: M): Promise<void> {
    this.#openTransactionCount++;
    queue.openTransactionCount++;
    queue.beginningTransactionCount++;
    await this.#runTransaction(first, () => {
      queue.beginningTransactionCount--;
      const members = queue.waitingMembers.splice(0, countMembersThatFit(queue.waitingMembers, queue.maxMembers));
      this.#scheduleBeginIfNeeded(queue);
      return members;
    });
    this.#openTransactionCount--;
    queue.openTransactionCount--;
    if (queue.openTransactionCount === 0 && queue.waitingMembers.length === 0) {
      this.#queueByOutputTopics.delete(queue.outputTopicsKey);
    }
    this.#scheduleBeginIfNeeded(queue);
  }
}

/** How many of the oldest members fit into one transaction. */
export function countMembersThatFit(waitingMembers: readonly TransactionGroupMember[], maxMembers = Infinity): number {
  const inputs = new Set<string>();
  let messages = 0;
  let bytes = 0;
  for (const { record, pendingSettlement } of waitingMembers) {
    const messagesBefore = messages;
    for (const { message } of pendingSettlement.publishes ?? []) {
      messages++;
      bytes += message.payload?.length ?? 0;
    }
    // An input without messages stays with the output that may stand for it.
    const maySplit = messagesBefore > 0 && messages > messagesBefore;
    const isFull =
      inputs.size === maxMembers || (maySplit && (messages > MAX_GROUP_MESSAGES || bytes > MAX_GROUP_BYTES));
    // After a reconnect, two runs can have the same input. The broker detects that only in separate transactions.
    const input = `${record.message.id.topic} ${formatMessageId(record.message.id)}`;
    if (inputs.size > 0 && (isFull || inputs.has(input))) break;
    inputs.add(input);
  }
  return inputs.size;
}

function outputTopicsKey({ publishes = [] }: PendingSettlement): string {
  const [first] = publishes;
  if (first !== undefined && publishes.length === 1) return first.topic;
  return [...new Set(publishes.map(({ topic }) => topic))].sort().join(' ');
}
