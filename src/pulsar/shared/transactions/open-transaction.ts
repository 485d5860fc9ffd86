// A client-side transaction. It tracks pending operations, because a message that reaches the broker after the
// transaction ends would block its topic.
import {
  copyErrorAsNotSent,
  ConfigurationError,
  TransportError,
  catchIfPromise,
  describeValue,
  toError,
} from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import { isScalableTopic, hasSegmentSuffix, withoutPartition } from '../../../core/message/topic-name.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { InTransaction, Transaction, TransactionState } from '../../../ports/transaction.js';
import { scalableTopicMismatchError, transactionAbortedError, transactionEndedError } from './transaction-errors.js';

/** A consumer with acknowledgements in the transaction. */
export interface TransactionOutcomeListener {
  onCommitted(): void;
  /** The acknowledgements were rolled back. */
  onAborted(): void;
}

/** Requests to the transaction coordinator. */
export interface CoordinatorClient {
  addPartition(id: TransactionId, topic: string): Promise<void>;
  addSubscription(id: TransactionId, topic: string, subscription: string): Promise<void>;
  /** @throws TransportError as `Transaction.commit`. */
  commit(id: TransactionId): Promise<void>;
  /** @param once disables retries. @throws TransportError when no coordinator answered. */
  abort(id: TransactionId, once?: boolean): Promise<void>;
}

export interface TransactionDependencies {
  readonly id: TransactionId;
  readonly coordinator: CoordinatorClient;
  /** The owning broker or client. Elsewhere, the same id could identify an unrelated transaction. */
  readonly owningBrokerOrClient: object;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** See `TransactionOptions`. */
  readonly scalable?: boolean | undefined;
  /** The earliest time at which the broker may abort the transaction. */
  readonly deadlineMs: number;
  /** Called once when the transaction ends. */
  readonly onEnded: (ended: OpenTransaction) => void;
}

export class OpenTransaction implements Transaction {
  readonly id: TransactionId;
  readonly #deps: TransactionDependencies;
  readonly #timeoutTimer: Timer;
  #state: TransactionState = 'open';
  /** Set once commit or abort is sent. Later operations must not reach the broker. */
  #isCommitOrAbortSent = false;
  #commitOrAbortPromise: Promise<void> | undefined;
  /** Registrations with the coordinator, which notifies each participant of the outcome. */
  readonly #addPartitionPromises = new Map<string, Promise<void>>();
  readonly #addedPartitions = new Set<string>();
  readonly #addSubscriptionPromises = new Map<string, Promise<void>>();
  readonly #pendingOperations = new Set<Promise<unknown>>();
  readonly #outcomeListeners = new Set<TransactionOutcomeListener>();
  readonly #publishersToFlush = new Set<{ flush(): void }>();
  #firstOperationError: Error | undefined;

  constructor(deps: TransactionDependencies) {
    this.id = deps.id;
    this.#deps = deps;
    const leftMs = Math.max(0, deps.deadlineMs - deps.clock.now());
    this.#timeoutTimer = deps.clock.setTimer(leftMs, () => this.#onTimeout());
  }

  get owningBrokerOrClient(): object {
    return this.#deps.owningBrokerOrClient;
  }

  get state(): TransactionState {
    return this.#state;
  }

  /** Whether a send or an acknowledgement may still go to a broker: after the end it would do harm. */
  get acceptsOperations(): boolean {
    return !this.#isCommitOrAbortSent && this.#deps.clock.now() < this.#deps.deadlineMs;
  }

  /** @throws TransportError TRANSACTION_ENDED */
  checkAcceptsOperations(): void {
    if (!this.acceptsOperations) throw this.#endedError();
  }

  /**
   * Pulsar commits a transaction of scalable and classic topics, and then blocks the classic topic.
   * @throws TransportError NOT_ALLOWED for a topic of the other kind.
   */
  checkTopicAllowed(topic: string): void {
    const { scalable = false } = this.#deps;
    const isAllowed = scalable ? isScalableTopic(topic) : !isScalableTopic(topic) && !hasSegmentSuffix(topic);
    if (!isAllowed) throw scalableTopicMismatchError(withoutPartition(topic), scalable);
  }

  /**
   * Runs a publish or acknowledgement. Ending the transaction waits for it, and a commit requires it to succeed.
   * @throws TransportError TRANSACTION_ENDED, and what `work` throws.
   */
  runOperation<T>(work: () => Promise<T>): Promise<T> {
    if (this.#state !== 'open') return Promise.reject(this.#endedError());
    const outcome = work();
    this.#pendingOperations.add(outcome);
    outcome.then(
      () => this.#pendingOperations.delete(outcome),
      (error: unknown) => {
        this.recordFailure(error);
        this.#pendingOperations.delete(outcome);
      },
    );
    return outcome;
  }

  /** Records a failed publish or acknowledgement, so that a commit aborts instead. */
  recordFailure(error: unknown): void {
    this.#firstOperationError ??= toError(error);
  }

  /** Registers a publisher to flush before the transaction ends. */
  registerPublisher(publisher: { flush(): void }): void {
    this.#publishersToFlush.add(publisher);
  }

  /** Whether the partition is registered with the coordinator. */
  hasPartition(topic: string): boolean {
    return this.#addedPartitions.has(topic);
  }

  /** Registers a partition with the coordinator once, so that it learns the outcome. @throws TransportError */
  addPartition(topic: string): Promise<void> {
    const known = this.#addPartitionPromises.get(topic);
    if (known !== undefined) return known;
    // Do not wait for the coordinator if the transaction has ended.
    if (!this.acceptsOperations) return Promise.reject(this.#endedError());
    const adding = this.#deps.coordinator.addPartition(this.id, topic).then(() => {
      this.#addedPartitions.add(topic);
    });
    this.#addPartitionPromises.set(topic, adding);
    return adding;
  }

  /** Registers a subscription with the coordinator once. @throws TransportError */
  addSubscription(topic: string, subscription: string): Promise<void> {
    this.checkTopicAllowed(topic);
    const key = `${topic} ${subscription}`;
    const known = this.#addSubscriptionPromises.get(key);
    if (known !== undefined) return known;
    const adding = this.#deps.coordinator.addSubscription(this.id, topic, subscription);
    this.#addSubscriptionPromises.set(key, adding);
    return adding;
  }

  /** Registers a member to notify of the outcome. */
  addOutcomeListener(member: TransactionOutcomeListener): void {
    this.#outcomeListeners.add(member);
  }

  commit(): Promise<void> {
    return this.#startCommitOrAbort('committing', () => this.#commit());
  }

  abort(): Promise<void> {
    return this.#startCommitOrAbort('aborting', () => this.#abort());
  }

  /** Ends the transaction when its client closes. Otherwise it would block readers until it timed out. */
  async close(): Promise<void> {
    const ending =
      this.#commitOrAbortPromise ??
      (this.#canTransitionTo('aborting') ? this.#startCommitOrAbort('aborting', () => this.#abort(true)) : undefined);
    await ending?.catch(() => undefined);
    this.#timeoutTimer.cancel();
  }

  /** After a retriable commit failure, both commit and abort are still allowed. */
  #canTransitionTo(state: 'committing' | 'aborting'): boolean {
    if (this.#state === 'open' || this.#state === state) return true;
    return this.#state === 'committing' && this.#commitOrAbortPromise === undefined;
  }

  /** Concurrent calls for the same ending share one promise. */
  #startCommitOrAbort(state: 'committing' | 'aborting', end: () => Promise<void>): Promise<void> {
    if (!this.#canTransitionTo(state)) return Promise.reject(this.#endedError());
    this.#state = state;
    this.#timeoutTimer.cancel();
    this.#commitOrAbortPromise ??= end().finally(() => (this.#commitOrAbortPromise = undefined));
    return this.#commitOrAbortPromise;
  }

  async #commit(): Promise<void> {
    await this.#awaitOperations();
    const failure = this.#firstOperationError;
    if (failure !== undefined) {
      // If the abort fails too, the broker aborts the transaction on timeout.
      await this.#abort().catch(() => this.#setFinalState('aborted'));
      throw transactionAbortedError(this.id, failure);
    }
    this.#isCommitOrAbortSent = true;
    try {
      await this.#deps.coordinator.commit(this.id);
    } catch (error) {
      if (error instanceof TransportError && error.retriable) throw error;
      const ended = error instanceof TransportError && error.code === 'TRANSACTION_ENDED';
      this.#setFinalState(ended ? 'timed-out' : 'error');
      throw error;
    }
    this.#setFinalState('committed');
  }

  async #abort(once = false): Promise<void> {
    await this.#awaitOperations();
    this.#isCommitOrAbortSent = true;
    try {
      await this.#deps.coordinator.abort(this.id, once);
    } catch (error) {
      // An earlier commit succeeded although it reported an error.
      if (error instanceof TransportError && error.code === 'TRANSACTION_ENDED') this.#setFinalState('committed');
      throw error;
    }
    this.#setFinalState('aborted');
  }

  #onTimeout(): void {
    if (this.#state !== 'open') return;
    this.#state = 'timed-out';
    // The broker aborts it anyway, but an explicit abort tells us when the messages can be redelivered.
    const aborting = this.#awaitOperations().then(() => this.#deps.coordinator.abort(this.id));
    catchIfPromise(aborting.catch(() => undefined).then(() => this.#setFinalState('timed-out')));
  }

  /** Waits until every operation is confirmed or has failed. */
  async #awaitOperations(): Promise<void> {
    for (const publisher of this.#publishersToFlush) publisher.flush();
    while (this.#pendingOperations.size > 0) await Promise.allSettled([...this.#pendingOperations]);
  }

  #setFinalState(state: 'committed' | 'aborted' | 'timed-out' | 'error'): void {
    this.#state = state;
    this.#isCommitOrAbortSent = true;
    for (const member of this.#outcomeListeners) {
      if (state === 'committed') member.onCommitted();
      else if (state !== 'error') member.onAborted();
    }
    this.#outcomeListeners.clear();
    this.#deps.onEnded(this);
  }

  #endedError(): TransportError {
    const { clock, deadlineMs, timeoutMs } = this.#deps;
    const isLate = this.#state === 'timed-out' || (!this.#isCommitOrAbortSent && clock.now() >= deadlineMs);
    return transactionEndedError(
      this.id,
      isLate ? `it timed out after ${timeoutMs} ms` : `its state is ${this.#state}`,
    );
  }
}

/**
 * Validates and returns a call's transaction, if any.
 * @param place the required owner, or undefined for any.
 * @throws ConfigurationError
 */
export function transactionFromOptions(
  options: InTransaction | undefined,
  place?: object,
): OpenTransaction | undefined {
  if (options === undefined) return undefined;
  // This runs for every message, so valid options skip the checker.
  const given = (options as InTransaction | null)?.transaction;
  if (given instanceof OpenTransaction && given.owningBrokerOrClient === place && Object.keys(options).length === 1) {
    return given;
  }
  const check = new OptionChecker();
  if (!check.object('options', options, '{ transaction }')) throw new ConfigurationError(check.problems);
  check.unknownOptions(options, ['transaction']);
  const { transaction } = options as InTransaction;
  if (transaction !== undefined && !(transaction instanceof OpenTransaction)) {
    check.problem(`"transaction" must be created by newTransaction(), got ${describeValue(transaction)}`);
  } else if (transaction !== undefined && place !== undefined && transaction.owningBrokerOrClient !== place) {
    check.problem('"transaction" belongs to another broker or client; call newTransaction() on this transport');
  }
  check.throwIfAny();
  return transaction as OpenTransaction | undefined;
}

/**
 * Runs the checks that precede an acknowledgement. Their error says that nothing was sent. It also aborts the commit of
 * the call's transaction, which would otherwise store the output and leave the input unacknowledged.
 */
export function checkBeforeSending<T>(options: InTransaction | undefined, check: () => T): T {
  try {
    return check();
  } catch (thrown) {
    const error = toError(copyErrorAsNotSent(thrown));
    // The caller may fall back to another kind of call, such as an individual acknowledgement on Shared.
    if (error instanceof TransportError && error.code === 'NOT_SUPPORTED') throw error;
    const transaction = (options as InTransaction | null | undefined)?.transaction;
    // A call that starts after `commit()` is not part of the transaction.
    if (transaction instanceof OpenTransaction && transaction.state === 'open') transaction.recordFailure(error);
    throw error;
  }
}
