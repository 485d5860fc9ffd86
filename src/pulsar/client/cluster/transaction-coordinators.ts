// Finds and calls transaction coordinators. A coordinator can move like a topic, and is then looked up again.
import { TransportError } from '../../../core/base/errors.js';
import { formatTransactionId, type TransactionId } from '../../../core/message/transaction-id.js';
import type { Connection } from '../network/connection.js';
import type { Command } from '../protocol/commands.js';
import { retryTransient } from '../network/retry-transient.js';
import { connectionLostError } from '../network/server-errors.js';
import {
  TRANSACTION_ACTIONS,
  toTransactionIdFields,
  type TransactionAction,
} from '../protocol/transaction-commands.js';
import type { CoordinatorClient } from '../../shared/transactions/open-transaction.js';
import { outcomeUnknownError, transactionsUnavailableError } from '../../shared/transactions/transaction-errors.js';
import { connectToScalableCoordinator, fetchScalableCoordinatorCount } from './scalable-coordinators.js';
import type { WireContext } from './wire-context.js';

/** The broker that owns partition N of this topic runs coordinator N. */
export const COORDINATOR_TOPIC = 'persistent://pulsar/system/transaction_coordinator_assign';
/** Part of the broker's InvalidTxnStatus message. COMMITTING and ABORTING are already irreversible. */
const TXN_STATUS_IN_ERROR_PATTERN = /but it is in (COMMIT|ABORT)\w+ status|is (COMMIT|ABORT)\w+, cannot transition/;

export class TransactionCoordinators implements CoordinatorClient {
  readonly #context: WireContext;
  /** Undefined for the classic coordinators, whose commands omit the field. */
  readonly #usesScalableCoordinators: true | undefined;
  #cachedCoordinatorCount: number | undefined;
  /** Round-robin counter for new transactions. */
  #roundRobinCounter = 0;
  readonly #connectionsByCoordinatorId = new Map<number, Promise<Connection>>();

  constructor(context: WireContext, kind: 'classic' | 'scalable' = 'classic') {
    this.#context = context;
    this.#usesScalableCoordinators = kind === 'scalable' || undefined;
  }

  /** Returns the coordinator for the next transaction. @throws TransportError TRANSACTIONS_UNAVAILABLE */
  async chooseCoordinatorId(): Promise<number> {
    const count = await this.#fetchCoordinatorCount();
    return this.#roundRobinCounter++ % count;
  }

  /** @throws TransportError CALL_TIMED_OUT, also if the coordinator has too many transactions. */
  async beginTransaction(
    tcId: number,
    timeoutMs: number,
  ): Promise<{ readonly id: TransactionId; readonly deadlineMs: number }> {
    const { clock } = this.#context.options;
    let deadlineMs = 0;
    const answer = await this.#requestWithRetries(tcId, (connection) => {
      // Starting before the request ensures that the local deadline expires before the broker's.
      deadlineMs = clock.now() + timeoutMs;
      return connection.request(
        'NEW_TXN',
        { tcId, txnTtlSeconds: timeoutMs, scalable: this.#usesScalableCoordinators },
        `coordinator ${tcId}`,
      );
    });
    if (answer.name !== 'NEW_TXN_RESPONSE') throw unexpectedResponseError('NEW_TXN', answer);
    const { txnidMostBits: mostBits = 0n, txnidLeastBits: leastBits = 0n } = answer.body;
    const id = { mostBits, leastBits };
    if (!this.#usesScalableCoordinators || leastBits !== 0n) return { id, deadlineMs };
    // A segment of Pulsar 5.0.2 takes the number 0 for abandoned as soon as another transaction of its coordinator ends.
    // It then drops the acknowledgements, although the outputs still commit. So that number stays empty.
    await this.abort(id);
    return this.beginTransaction(tcId, timeoutMs);
  }

  async addPartition(id: TransactionId, topic: string): Promise<void> {
    const body = { ...toTransactionIdFields(id), partitions: [topic] };
    const about = `${topic} to transaction ${formatTransactionId(id)}`;
    await this.#requestWithRetries(coordinatorIdOf(id), (connection) =>
      connection.request('ADD_PARTITION_TO_TXN', body, about),
    );
  }

  async addSubscription(id: TransactionId, topic: string, subscription: string): Promise<void> {
    // A segment registers itself with the transaction.
    if (this.#usesScalableCoordinators) return;
    const body = { ...toTransactionIdFields(id), subscription: [{ topic, subscription }] };
    const about = `${subscription} on ${topic} to transaction ${formatTransactionId(id)}`;
    await this.#requestWithRetries(coordinatorIdOf(id), (connection) =>
      connection.request('ADD_SUBSCRIPTION_TO_TXN', body, about),
    );
  }

  /**
   * An error does not prove that the commit failed. A coordinator that moves can report one after it has recorded the commit,
   * and its successor then finishes the transaction and forgets it (T-04). Only a status named in the error is certain.
   */
  async commit(id: TransactionId): Promise<void> {
    const attempts = { mayHaveCommitted: false };
    try {
      await this.#requestWithRetries(coordinatorIdOf(id), async (connection) => {
        try {
          await this.#sendEndTxn(connection, id, 'commit');
        } catch (error) {
          if (isTransient(error) || isTransactionEndedError(error)) attempts.mayHaveCommitted = true;
          throw error;
        }
        return undefined;
      });
    } catch (error) {
      const status = isTransactionEndedError(error) ? outcomeFromError(error) : undefined;
      if (status === 'commit') return;
      throw attempts.mayHaveCommitted && status !== 'abort' ? outcomeUnknownError(id, error) : error;
    }
  }

  /** No commit was requested, so a transaction that the coordinator has forgotten counts as aborted. */
  async abort(id: TransactionId, once = false): Promise<void> {
    await (once ? this.tryAbort(id) : retryTransient(() => this.tryAbort(id), this.#context.options));
  }

  /** Makes one attempt. Returns the transaction's outcome, or undefined if the coordinator has forgotten it. */
  async tryAbort(id: TransactionId): Promise<TransactionAction | undefined> {
    try {
      await this.#requestOnce(coordinatorIdOf(id), (connection) => this.#sendEndTxn(connection, id, 'abort'));
      return 'abort';
    } catch (error) {
      if (!isTransactionEndedError(error)) throw error;
      return outcomeFromError(error);
    }
  }

  #sendEndTxn(connection: Connection, id: TransactionId, action: TransactionAction): Promise<Command> {
    const body = {
      ...toTransactionIdFields(id),
      txnAction: TRANSACTION_ACTIONS[action],
      scalable: this.#usesScalableCoordinators,
    };
    return connection.request('END_TXN', body, `transaction ${formatTransactionId(id)}, ${action}`);
  }

  async #fetchCoordinatorCount(): Promise<number> {
    if (this.#cachedCoordinatorCount !== undefined) return this.#cachedCoordinatorCount;
    const { lookup, options } = this.#context;
    const count = await retryTransient(
      () =>
        this.#usesScalableCoordinators
          ? fetchScalableCoordinatorCount(this.#context)
          : lookup.partitionsNow(COORDINATOR_TOPIC),
      options,
    ).catch(rethrowAsUnavailable);
    if (count === 0) {
      throw transactionsUnavailableError(
        'the cluster has no transaction coordinators; set transactionCoordinatorEnabled=true on the brokers',
      );
    }
    this.#cachedCoordinatorCount = count;
    return count;
  }

  #requestWithRetries<T>(tcId: number, request: (connection: Connection) => Promise<T>): Promise<T> {
    return retryTransient(() => this.#requestOnce(tcId, request), this.#context.options);
  }

  async #requestOnce<T>(tcId: number, request: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = await this.#connectionTo(tcId);
    try {
      return await request(connection);
    } catch (error) {
      // The coordinator may have moved.
      if (isTransient(error)) this.#connectionsByCoordinatorId.delete(tcId);
      throw error;
    }
  }

  async #connectionTo(tcId: number): Promise<Connection> {
    const known = this.#connectionsByCoordinatorId.get(tcId);
    if (known !== undefined) {
      const connection = await known;
      if (connection.isOpen) return connection;
      if (this.#connectionsByCoordinatorId.get(tcId) === known) this.#connectionsByCoordinatorId.delete(tcId);
      return this.#connectionTo(tcId);
    }
    const connecting = this.#connect(tcId).catch((error: unknown) => {
      this.#connectionsByCoordinatorId.delete(tcId);
      throw error;
    });
    this.#connectionsByCoordinatorId.set(tcId, connecting);
    return connecting;
  }

  /** A broker may not load its coordinator until a client connects to it. */
  async #connect(tcId: number): Promise<Connection> {
    const scalable = this.#usesScalableCoordinators;
    const connection = await (scalable
      ? connectToScalableCoordinator(this.#context, tcId)
      : this.#context.lookup.connectionFor(`${COORDINATOR_TOPIC}-partition-${tcId}`));
    await connection
      .request('TC_CLIENT_CONNECT_REQUEST', { tcId, scalable }, `coordinator ${tcId}`)
      .catch(rethrowAsUnavailable);
    return connection;
  }
}

function outcomeFromError({ message }: TransportError): TransactionAction | undefined {
  const [, classic, scalable] = TXN_STATUS_IN_ERROR_PATTERN.exec(message) ?? [];
  return (classic ?? scalable)?.toLowerCase() as TransactionAction | undefined;
}

function coordinatorIdOf({ mostBits }: TransactionId): number {
  return Number(BigInt.asUintN(64, mostBits));
}

export function isTransactionEndedError(error: unknown): error is TransportError {
  return error instanceof TransportError && error.code === 'TRANSACTION_ENDED';
}

function isTransient(error: unknown): error is TransportError {
  return error instanceof TransportError && error.retriable;
}

/** Translates the errors that mean transactions are disabled or not permitted. */
function rethrowAsUnavailable(error: unknown): never {
  const isRejection = error instanceof TransportError && ['TOPIC_NOT_FOUND', 'NOT_ALLOWED'].includes(error.code);
  throw isRejection ? transactionsUnavailableError(error.message, error) : error;
}

function unexpectedResponseError(what: string, { name }: Command): TransportError {
  return connectionLostError(`${what}: unexpected response ${name}`);
}
