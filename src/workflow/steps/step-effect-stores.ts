// A worker's access to the effect stores of transactional steps. Only a step names its store, so each is opened on first
// use. Calls have a timeout, and their failures are reported as stalls.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { days, seconds } from '../../core/base/options.js';
import { Semaphore } from '../../core/base/async/semaphore.js';
import { decodeValue, encodeValue, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { RecordedOutcome } from '../../core/formats/recorded-outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { EffectAnswer, EffectStore, EffectTransaction } from '../../ports/effect-store.js';
import type { Logger } from '../../ports/logger.js';
import type { OperationStalls } from '../../ports/operation-stalls.js';
import { databaseOf } from '../../ports/store-database.js';
import type { OutgoingRow } from '../../ports/workflow/workflow-store.js';
import { sharesWriteLock } from '../../ports/write-lock.js';
import type { TimedCalls } from '../../handlers/base/timed-calls.js';
import { rollBackIfStarted } from '../../handlers/effects/effects.js';
import { startPurgingExpiredKeys } from '../../handlers/effects/expired-key-purger.js';
import type { TransactionMonitor } from '../../handlers/effects/transaction-monitor.js';
import type { StoredChunk } from '../events/stream-items.js';

/** A record must outlast a pause or an outage of the workers, however short `retentionMs` is. */
const MIN_RECORD_TTL_MS = days(30);
const MAX_RECORD_TTL_MS = days(3_650);
/** How long one `begin` waits for another transaction with its key. */
const KEY_LOCK_TIMEOUT_MS = seconds(5);

type Store = EffectStore<object>;

/** The stored form of a step's result. */
export interface StoredResult {
  readonly value?: unknown;
  /** The workflow store may lack them after the commit, and the step's function does not run again. */
  readonly chunks?: readonly StoredChunk[];
  /** The same for the messages that the step has returned. */
  readonly messages?: readonly OutgoingRow[];
}

export interface StepEffectStoresOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly calls: TimedCalls;
  readonly stalls: OperationStalls;
  readonly codec: WorkflowCodec | undefined;
  readonly retentionMs: number;
  readonly workflowStore: object;
  readonly transactionMonitor: TransactionMonitor;
  /** The test kit puts the store behind a simulated connection. */
  readonly connect: ((store: Store) => Store) | undefined;
}

export class StepEffectStores {
  /** How long the record of a commit is kept. */
  readonly ttlMs: number;
  readonly transactionMonitor: TransactionMonitor;
  readonly #options: StepEffectStoresOptions;
  readonly #opened: WeakMap<Store, Promise<Store>> = new WeakMap();
  readonly #shareByPool: WeakMap<object, Semaphore> = new WeakMap();
  /** By name, because workflow code may create a new store in each replay. */
  readonly #stopPurgingByName: Map<string, () => void> = new Map();

  constructor(options: StepEffectStoresOptions) {
    this.#options = options;
    this.transactionMonitor = options.transactionMonitor;
    this.ttlMs = Math.min(MAX_RECORD_TTL_MS, Math.max(MIN_RECORD_TTL_MS, options.retentionMs));
  }

  /**
   * Waits for one of the connections that steps may hold: half of the pool. The other half serves the rest of the
   * application, including the queries that the steps themselves send to the pool.
   * @returns the function that gives the connection back, or undefined if `signal` aborted first
   */
  async reserveConnection(store: Store, signal: AbortSignal): Promise<(() => void) | undefined> {
    const share = this.#shareOf(store);
    if (share === undefined) return () => undefined;
    const hasSlot = share.tryAcquire() || (await share.waitUnlessAborted(signal));
    return hasSlot ? () => share.release() : undefined;
  }

  /** @throws the store's error, or PulseworkError CALL_TIMED_OUT */
  async begin(given: Store, key: string): Promise<EffectAnswer<object>> {
    const times = { ttlMs: this.ttlMs, waitMs: KEY_LOCK_TIMEOUT_MS, isStep: true };
    const { calls, stalls } = this.#options;
    const begin = async (): Promise<EffectAnswer<object>> => (await this.#open(given)).begin(key, times);
    const name = `the effect store ${given.name}`;
    try {
      const answer = await calls.acquire('beginning the transaction of a step', begin, rollBackIfStarted, name);
      const rule = 'a workflow step waits for another transaction to end';
      if (answer.kind !== 'busy') stalls.clear(name);
      else if (answer.remainingMs > 0) {
        stalls.failed(name, new PulseworkError('STORE_LOCKED', `store "${given.name}": ${rule}`));
      }
      return answer;
    } catch (error) {
      // It may be the opening that failed or hangs.
      this.#opened.delete(given);
      stalls.failed(name, toError(error));
      throw error;
    }
  }

  /** Whether a transaction of this store keeps every process from writing to the workflow store. */
  blocksWorkflowStore(store: Store): boolean {
    return sharesWriteLock(store, this.#options.workflowStore);
  }

  /** @throws as `EffectTransaction.commit` */
  commit(store: Store, transaction: EffectTransaction<object>, outcome: RecordedOutcome): Promise<void> {
    const commit = (): Promise<void> => transaction.commit(outcome);
    return this.#options.calls.run('committing the transaction of a step', commit, `the effect store ${store.name}`);
  }

  /** Stores accept only the outcomes of handlers, so the result travels as the text of one. */
  toOutcome(result: StoredResult): RecordedOutcome {
    const { codec } = this.#options;
    const reason = JSON.stringify(codec ? encodeValue(result, codec) : result);
    return { version: 1, kind: 'skip', reason };
  }

  /** @throws PulseworkError STORE_FORMAT_UNKNOWN */
  toResult(outcome: RecordedOutcome): StoredResult {
    // Release 2.0.0 stores a result with messages as `poison`.
    if (outcome.kind === 'skip' || outcome.kind === 'poison') {
      return decodeValue(JSON.parse(outcome.reason), this.#options.codec) as StoredResult;
    }
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', 'the record of a step has an unsupported kind; upgrade Pulsework');
  }

  close(): void {
    for (const stop of this.#stopPurgingByName.values()) stop();
  }

  #open(given: Store): Promise<Store> {
    return this.#opened.getOrInsertComputed(given, () => this.#openAndPurge(this.#options.connect?.(given) ?? given));
  }

  async #openAndPurge(store: Store): Promise<Store> {
    await store.open();
    if (!this.#options.calls.closed && !this.#stopPurgingByName.has(store.name)) {
      this.#stopPurgingByName.set(store.name, startPurgingExpiredKeys([store], this.#options));
    }
    return store;
  }

  #shareOf(store: Store): Semaphore | undefined {
    const database = databaseOf(store);
    if (database?.poolSize === undefined) return undefined;
    const slotCount = Math.max(1, Math.floor(database.poolSize / 2));
    return this.#shareByPool.getOrInsertComputed(database.pool, () => new Semaphore(slotCount));
  }
}
