// Deliberate broker bugs that the transaction model must detect, each with the rules that should report it.
import { SharedDispatcher } from '../../../src/pulsar/broker/dispatch/shared-dispatcher.js';
import { TopicLog } from '../../../src/pulsar/broker/log/topic-log.js';
import { TopicSubscription } from '../../../src/pulsar/broker/topics/topic-subscription.js';
import { TransactionBufferRecords } from '../../../src/pulsar/broker/transactions/transaction-buffer-records.js';
import { PendingAcks } from '../../../src/pulsar/broker/transactions/pending-acks.js';
import { PendingAckTracker } from '../../../src/pulsar/broker/transactions/pending-ack-tracker.js';
import { TransactionBuffer } from '../../../src/pulsar/broker/transactions/transaction-buffer.js';
import { TxnMetadataStore } from '../../../src/pulsar/broker/transactions/txn-metadata-store.js';
import type { Rule } from './observer.js';

export interface Breakage {
  readonly what: string;
  /** The seed of a program near the first one that finds it; from 1 on it takes 1 to 162. */
  readonly from: number;
  /** Any of them. */
  readonly rules: readonly Rule[];
  /** @returns what mends it again */
  readonly make: () => () => void;
}

/** Replaces a method for all objects of a class. */
function replaced<T extends object, Name extends keyof T>(
  of: T,
  name: Name,
  instead: (original: T[Name]) => T[Name],
): () => () => void {
  return () => {
    const original = of[name];
    of[name] = instead(original);
    return () => void (of[name] = original);
  };
}

const nothing = async (): Promise<void> => undefined;

export const BREAKAGES: readonly Breakage[] = [
  {
    what: 'messages of an open transaction are not hidden',
    from: 3,
    rules: ['isolated'],
    make: replaced(TopicLog.prototype, 'hideFrom', () => () => undefined),
  },
  {
    what: 'a consumer reads past the first message of an open transaction',
    from: 8,
    rules: ['order'],
    make: replaced(
      TopicLog.prototype,
      'hideFrom',
      (hideFrom) =>
        function (this: TopicLog, position) {
          hideFrom.call(this, this.entryAt(position + 1)?.transaction === undefined ? Infinity : position);
        },
    ),
  },
  {
    what: 'messages of a second transaction on a topic are committed with the first',
    from: 3,
    rules: ['isolated', 'atomic', 'durable', 'order'],
    make: replaced(
      TransactionBuffer.prototype,
      'appended',
      (appended) =>
        function (this: TransactionBuffer, transaction, position, stored) {
          if (!/[13579]$/.test(transaction)) appended.call(this, transaction, position, stored);
        },
    ),
  },
  {
    what: 'a commit ignores cumulative acknowledgements',
    from: 98,
    rules: ['atomic', 'durable'],
    make: replaced(
      TopicSubscription.prototype,
      'acknowledgeUpTo',
      (acknowledgeUpTo) =>
        function (this: TopicSubscription, consumer, place) {
          return consumer === undefined ? undefined : acknowledgeUpTo.call(this, consumer, place);
        },
    ),
  },
  {
    what: 'a restarted broker forgets the acknowledgements of open transactions',
    from: 15,
    rules: ['withheld', 'atomic', 'converged', 'conflict'],
    make: replaced(TxnMetadataStore.prototype, 'acksOf', () => async () => []),
  },
  {
    what: 'a restarted broker forgets which transactions wrote to a topic',
    from: 33,
    rules: ['converged', 'left', 'durable', 'isolated', 'atomic'],
    make: replaced(TxnMetadataStore.prototype, 'writesTo', () => async () => []),
  },
  {
    what: 'aborts are not recorded, so a restarted broker delivers aborted messages',
    from: 3,
    rules: ['isolated'],
    make: replaced(TxnMetadataStore.prototype, 'writeAborted', () => nothing),
  },
  {
    what: 'transaction headers are deleted while operations still refer to them',
    from: 162,
    rules: ['atomic', 'durable', 'converged', 'left', 'isolated', 'decided'],
    make: replaced(TxnMetadataStore.prototype, 'hasOps', () => async () => false),
  },
  {
    what: 'topics do not poll for transaction outcomes when notifications are lost',
    from: 9,
    rules: ['converged', 'atomic', 'stuck'],
    make: () => {
      const mend = [
        replaced(PendingAcks.prototype, 'reconcileIfDue', () => () => undefined)(),
        replaced(TransactionBuffer.prototype, 'reconcileIfDue', () => () => undefined)(),
      ];
      return () => {
        for (const each of mend) each();
      };
    },
  },
  {
    what: 'messages released by an abort are not redelivered',
    from: 58,
    rules: ['stuck'],
    make: replaced(SharedDispatcher.prototype, 'releaseAborted', () => () => undefined),
  },
  {
    what: 'two transactions may acknowledge the same message',
    from: 17,
    rules: ['conflict'],
    make: replaced(
      PendingAckTracker.prototype,
      'reserveAcks',
      (reserve) =>
        function (this: PendingAckTracker, transaction, parts) {
          try {
            reserve.call(this, transaction, parts);
          } catch {
            // As if nothing stood against it.
          }
        },
    ),
  },
  {
    what: 'messages acknowledged in an open transaction are delivered to other consumers',
    from: 111,
    rules: ['withheld'],
    make: replaced(PendingAcks.prototype, 'shouldSkipDispatch', () => () => false),
  },
  {
    what: 'a finished transaction can end again with another outcome',
    from: 1,
    rules: ['decided'],
    make: replaced(
      TxnMetadataStore.prototype,
      'readHeader',
      (readHeader) =>
        async function (this: TxnMetadataStore, transaction) {
          const found = await readHeader.call(this, transaction);
          return found && { ...found, header: { ...found.header, state: 'OPEN' as const } };
        },
    ),
  },
  {
    what: 'operations are deleted before the outcome is recorded',
    from: 4,
    rules: ['isolated', 'durable', 'atomic'],
    make: replaced(
      TransactionBufferRecords.prototype,
      'persistEndedTransactions',
      () =>
        async function (this: TransactionBufferRecords) {
          await this.removeAll();
        },
    ),
  },
];
