// A broker's coordinator, transaction buffers and pending acknowledgements, on one metadata store. They start lazily
// with the first transaction.
import type { LRUCache } from 'lru-cache';
import { toError } from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import { type TransactionId, transactionKey } from '../../../core/message/transaction-id.js';
import type { StoredTopic } from '../../../ports/broker-store.js';
import type { Clock } from '../../../ports/clock.js';
import type { MetadataStore } from '../../../ports/metadata-store.js';
import { isVolatileStore } from '../../../ports/volatile-store.js';
import { removeTopicTransactionRecords } from './transaction-buffer-records.js';
import { resolveCoordinatorOptions, type CoordinatorOptions } from './coordinator-options.js';
import { PendingCloses } from './pending-closes.js';
import { metadataPendingAckLogs } from './pending-ack-log.js';
import { DispatchingPendingAckStoreProvider } from './pending-ack-providers.js';
import type { PendingAckStoreProvider } from './pending-ack-store.js';
import { TransactionBuffers } from './topic-transactions.js';
import {
  TransactionCoordinator,
  type NewTransactionRequest,
  type TransactionAction,
} from './transaction-coordinator.js';
import { settleAllOrThrow } from './transaction-ending.js';
import { wrapTransientStoreError } from './transaction-errors.js';
import { TxnMetadataStore } from './txn-metadata-store.js';
import { parseSegmentKey, parseSubscriptionKey } from './txn-paths.js';
import { countedCache } from '../../../core/base/bounded.js';

export interface BrokerTransactionOptions extends CoordinatorOptions {
  /** Stores all transaction state. The broker opens and closes this store. */
  readonly store: MetadataStore;
  /** Called with background errors. The failed operation is retried. @default errors are ignored */
  readonly onFailed?: ((error: Error) => void) | undefined;
}

/** A topic in the broker's store. */
interface ExistingTopic {
  /** The full name, including any partition suffix. */
  readonly name: string;
  readonly subscriptions: readonly { readonly name: string }[];
}

/** A topic, or one of its subscriptions. */
interface RecordOwner {
  readonly topic: string;
  readonly subscription?: string | undefined;
}

const METADATA_STORE_METHOD_NAMES = [
  'open',
  'get',
  'put',
  'delete',
  'append',
  'children',
  'scanIndex',
  'watch',
  'close',
] as const;

const MAX_RECENT_COMMIT_REQUESTS = 1_000;

export class BrokerTransactions {
  readonly pendingAcks: PendingAckStoreProvider;
  readonly buffers: TransactionBuffers;
  /** Whether a crash loses transactions whose messages it keeps. @internal */
  readonly isLessDurableThanTopics: boolean;
  readonly #options: BrokerTransactionOptions;
  readonly #metadataStore: TxnMetadataStore;
  readonly #coordinator: TransactionCoordinator;
  readonly #pendingCloses: PendingCloses;
  readonly #pendingAckStoreProvider: PendingAckStoreProvider;
  readonly #onError: (error: unknown) => void;
  /** The topics and subscriptions that have records from an earlier broker, by `keyOf`. */
  readonly #preRestartRecordOwners = new Map<string, RecordOwner>();
  readonly #recentCommitRequests: LRUCache<string, true> = countedCache(MAX_RECENT_COMMIT_REQUESTS);
  #opening: Promise<void> | undefined;

  /**
   * @param durable The metadata of a durable broker store. If the transactions are in memory, it keeps the outcomes
   * that topics have applied. Without them, all stored messages of transactions would count as aborted after a restart.
   * @throws ConfigurationError
   */
  constructor(options: BrokerTransactionOptions, clock: Clock, durable?: MetadataStore) {
    const { store, onFailed, ...coordinator } = validateOptions(options);
    const report = (error: unknown): void => onFailed?.(toError(error));
    this.#onError = report;
    this.#options = options;
    this.isLessDurableThanTopics = durable !== undefined && durable !== store && isVolatileStore(store);
    this.#metadataStore = new TxnMetadataStore(store, this.isLessDurableThanTopics ? durable : store);
    this.#coordinator = new TransactionCoordinator({
      store: this.#metadataStore,
      clock,
      options: coordinator,
      onSweepFailed: report,
    });
    const dependencies = { records: this.#metadataStore, report };
    this.buffers = new TransactionBuffers(dependencies, (topic) => this.#hasPreRestartRecords({ topic }));
    this.#pendingCloses = new PendingCloses(report);
    this.#pendingAckStoreProvider = new DispatchingPendingAckStoreProvider({
      ...dependencies,
      logs: metadataPendingAckLogs(store),
    });
    this.pendingAcks = this.#createLazyProvider(this.#pendingAckStoreProvider);
  }

  /** Identifies the transaction store. Brokers with the same value share their transactions. */
  get place(): object {
    return this.#options.store;
  }

  /**
   * Recovers the state left by earlier brokers. Runs automatically before the first transaction, but a durable broker
   * must call it before loading topics. Safe to call again, including after a failure.
   * @param existing All existing topics, passed only by a broker with exclusive use of the store. Open transactions are
   * then aborted, because their clients are gone, and records of deleted topics and subscriptions are removed.
   * @throws Any error from the store.
   */
  open(existing?: readonly ExistingTopic[]): Promise<void> {
    this.#opening ??= this.#open(existing).catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /**
   * Handles stored messages whose transactions were recorded in another store, or in a lost one. A new transaction
   * must not get one of their ids, or they would share its outcome. Call after `open`.
   * @returns Whether there are such messages.
   * @internal
   */
  skipStoredIds(topics: readonly StoredTopic[]): Promise<boolean> {
    const keys = new Set<string | undefined>();
    for (const { ledgers } of topics) {
      for (const { entries } of ledgers) entries.forEach((entry) => keys.add(entry?.transaction));
    }
    return this.#coordinator.skipIds([...keys].filter((key) => key !== undefined));
  }

  /** @throws TransportError from the coordinator, or any error from the store. */
  async begin(request: NewTransactionRequest): Promise<TransactionId> {
    await this.open().catch(rethrowAsStoreError);
    return this.#coordinator.newTransaction(request);
  }

  /** @throws TransportError from the coordinator, or any error from the store. */
  async end(id: TransactionId, action: TransactionAction): Promise<void> {
    await this.open().catch(rethrowAsStoreError);
    if (action === 'commit') {
      this.#recentCommitRequests.set(transactionKey(id), true);
    }
    await this.#coordinator.end(id, action);
  }

  /** Call after closing topics and subscriptions. Open transactions stay open. Idempotent. */
  async close(): Promise<void> {
    await this.#opening?.catch(() => undefined);
    await this.#coordinator.close();
    await this.buffers.closed();
    await this.#pendingCloses.waitForAll();
    await this.#options.store.close();
  }

  async #open(existing: readonly ExistingTopic[] | undefined): Promise<void> {
    await this.#options.store.open();
    const left = [await this.#metadataStore.writtenSegments(), await this.#metadataStore.acknowledgingSubscriptions()];
    for (const key of left.flat()) {
      const owner = parseSubscriptionKey(key) ?? { topic: parseSegmentKey(key) };
      this.#preRestartRecordOwners.set(keyOf(owner), owner);
    }
    // A full disk must not prevent topics from loading. Timeouts or the next broker finish a failed cleanup.
    if (existing !== undefined) await this.#abortOpenAndRemoveOrphans(existing).catch(this.#onError);
    await this.#coordinator.start();
  }

  /** Aborts open transactions, and removes the records that a crash during a deletion left behind. */
  async #abortOpenAndRemoveOrphans(existing: readonly ExistingTopic[]): Promise<void> {
    await this.#coordinator.abortOpenTransactions();
    const orphans = new Map(this.#preRestartRecordOwners);
    for (const { name: topic, subscriptions } of existing) {
      orphans.delete(keyOf({ topic }));
      for (const { name: subscription } of subscriptions) orphans.delete(keyOf({ topic, subscription }));
    }
    await settleAllOrThrow([...orphans.values()].map((owner) => this.#removeOrphanedRecords(owner)));
  }

  async #removeOrphanedRecords({ topic, subscription }: RecordOwner): Promise<void> {
    if (subscription === undefined) await removeTopicTransactionRecords(topic, this.#metadataStore);
    else {
      const store = await this.#pendingAckStoreProvider.open({ topic, subscription });
      try {
        await store.removeAll();
      } finally {
        await store.close();
      }
    }
    this.#preRestartRecordOwners.delete(keyOf({ topic, subscription }));
  }

  #hasPreRestartRecords(owner: RecordOwner): boolean {
    return this.#preRestartRecordOwners.has(keyOf(owner));
  }

  /** Avoids opening a store for subscriptions that never took part in a transaction. */
  #createLazyProvider(provider: PendingAckStoreProvider): PendingAckStoreProvider {
    return {
      isCommitRequested: (transaction) => this.#recentCommitRequests.has(transaction),
      mayHaveRecords: (owner) => this.#hasPreRestartRecords(owner),
      open: async (owner) => {
        await this.open();
        await this.#pendingCloses.waitFor(keyOf(owner));
        return provider.open(owner);
      },
      onSubscriptionDeleted: (owner, removed) => this.#pendingCloses.add(keyOf(owner), removed),
    };
  }
}

/** Unlike a record's key, accepts every name, because topics and subscriptions without transactions are looked up too. */
function keyOf({ topic, subscription }: RecordOwner): string {
  return JSON.stringify([topic, subscription]);
}

/** @throws ConfigurationError listing every problem. */
function validateOptions(options: BrokerTransactionOptions): BrokerTransactionOptions {
  const check = new OptionChecker('transactions');
  if (check.object('options', options)) {
    check.required(options, { store: 'a MetadataStore' });
    check.methods('store', options.store, METADATA_STORE_METHOD_NAMES, 'a MetadataStore');
    check.function('onFailed', options.onFailed);
  }
  check.throwIfAny();
  const { store, onFailed, ...coordinator } = options;
  return { store, onFailed, ...resolveCoordinatorOptions(coordinator) };
}

function rethrowAsStoreError(error: unknown): never {
  throw wrapTransientStoreError(error);
}
