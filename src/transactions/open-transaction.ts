// A client-side transaction. It tracks pending operations, because a message that reaches the broker after the
// transaction ends would block its topic.
import { ConfigurationError, TransportError, catchIfPromise, describeValue } from '../core/base/errors.js';
import { OptionChecker } from '../core/base/options.js';
import { isScalableTopic, isSegmentPart, withoutPartition } from '../core/message/topic-name.js';
import type { TransactionId } from '../core/message/transaction-id.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { InTransaction, Transaction, TransactionState } from '../ports/transaction.js';
import { mixedTopicKinds, transactionAborted, transactionEnded } from './transaction-errors.js';

/** A consumer with acknowledgements in the transaction. */
export interface TransactionParticipant {
  committed(): void;
  /** The acknowledgements were rolled back. */
  aborted(): void;
}

/** Requests to the transaction coordinator. */
export interface CoordinatorCalls {
  addPartition(id: TransactionId, topic: string): Promise<void>;
  addSubscription(id: TransactionId, topic: string, subscription: string): Promise<void>;
  /** @throws TransportError as `Transaction.commit`. */
  commit(id: TransactionId): Promise<void>;
  /** @param once disables retries. @throws TransportError when no coordinator answered. */
  abort(id: TransactionId, once?: boolean): Promise<void>;
}

export interface TransactionDependencies {
  readonly id: TransactionId;
  readonly coordinator: CoordinatorCalls;
  /** The owning broker or client. Elsewhere, the same id could identify an unrelated transaction. */
  readonly place: object;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** See `TransactionOptions`. */
  readonly scalable?: boolean | undefined;
  /** The earliest time at which the broker may abort the transaction. */
  readonly deadlineMs: number;
  /** Called once when the transaction ends. */
  readonly forget: (ended: OpenTransaction) => void;
}

export class OpenTransaction implements Transaction {
  readonly id: TransactionId;
  readonly #deps: TransactionDependencies;
  readonly #timer: Timer;
  #state: TransactionState = 'open';
  /** Set once commit or abort is sent. Later operations must not reach the broker. */
  #endSent = false;
  #ending: Promise<void> | undefined;
  /** Registrations with the coordinator, which notifies each participant of the outcome. */
  readonly #partitions = new Map<string, Promise<void>>();
  readonly #readyPartitions = new Set<string>();
  readonly #subscriptions = new Map<string, Promise<void>>();
  readonly #pendingOperations = new Set<Promise<unknown>>();
  readonly #participants = new Set<TransactionParticipant>();
  readonly #publishers = new Set<{ flush(): void }>();
  #failure: Error | undefined;

  constructor(deps: TransactionDependencies) {
    this.id = deps.id;
    this.#deps = deps;
    const leftMs = Math.max(0, deps.deadlineMs - deps.clock.now());
    this.#timer = deps.clock.setTimer(leftMs, () => this.#onTimeout());
  }

  get place(): object {
    return this.#deps.place;
  }

  get state(): TransactionState {
    return this.#state;
  }

  /** Whether a send or an acknowledgement may still go to a broker: after the end it would do harm. */
  get acceptsOperations(): boolean {
    return !this.#endSent && this.#deps.clock.now() < this.#deps.deadlineMs;
  }

  /** @throws TransportError TRANSACTION_ENDED */
  checkAcceptsOperations(): void {
    if (!this.acceptsOperations) throw this.#endedError();
  }

  /**
   * Pulsar commits a transaction of scalable and classic topics, and then blocks the classic topic.
   * @throws TransportError NOT_ALLOWED for a topic of the other kind.
   */
  checkTopic(topic: string): void {
    const { scalable = false } = this.#deps;
    const isAllowed = scalable ? isScalableTopic(topic) : !isScalableTopic(topic) && !isSegmentPart(topic);
    if (!isAllowed) throw mixedTopicKinds(withoutPartition(topic), scalable);
  }

  /**
   * Runs a publish or acknowledgement. Ending the transaction waits for it, and a commit requires it to succeed.
   * @throws TransportError TRANSACTION_ENDED, and what `work` throws.
   */
  run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#state !== 'open') return Promise.reject(this.#endedError());
    const outcome = work();
    this.#pendingOperations.add(outcome);
    outcome.then(
      () => this.#pendingOperations.delete(outcome),
      (error: unknown) => {
        this.#failure ??= error as Error;
        this.#pendingOperations.delete(outcome);
      },
    );
    return outcome;
  }

  /** Registers a publisher to flush before the transaction ends. */
  registerPublisher(publisher: { flush(): void }): void {
    this.#publishers.add(publisher);
  }

  /** Whether the partition is registered with the coordinator. */
  hasPartition(topic: string): boolean {
    return this.#readyPartitions.has(topic);
  }

  /** Registers a partition with the coordinator once, so that it learns the outcome. @throws TransportError */
  addPartition(topic: string): Promise<void> {
    const known = this.#partitions.get(topic);
    if (known !== undefined) return known;
    // Do not wait for the coordinator if the transaction has ended.
    if (!this.acceptsOperations) return Promise.reject(this.#endedError());
    const adding = this.#deps.coordinator.addPartition(this.id, topic).then(() => {
      this.#readyPartitions.add(topic);
    });
    this.#partitions.set(topic, adding);
    return adding;
  }

  /** Registers a subscription with the coordinator once. @throws TransportError */
  addSubscription(topic: string, subscription: string): Promise<void> {
    this.checkTopic(topic);
    const key = `${topic} ${subscription}`;
    const known = this.#subscriptions.get(key);
    if (known !== undefined) return known;
    const adding = this.#deps.coordinator.addSubscription(this.id, topic, subscription);
    this.#subscriptions.set(key, adding);
    return adding;
  }

  /** Registers a member to notify of the outcome. */
  join(member: TransactionParticipant): void {
    this.#participants.add(member);
  }

  commit(): Promise<void> {
    return this.#end('committing', () => this.#commit());
  }

  abort(): Promise<void> {
    return this.#end('aborting', () => this.#abort());
  }

  /** Ends the transaction when its client closes. Otherwise it would block readers until it timed out. */
  async close(): Promise<void> {
    const ending =
      this.#ending ?? (this.#mayEnd('aborting') ? this.#end('aborting', () => this.#abort(true)) : undefined);
    await ending?.catch(() => undefined);
    this.#timer.cancel();
  }

  /** After a retriable commit failure, both commit and abort are still allowed. */
  #mayEnd(state: 'committing' | 'aborting'): boolean {
    if (this.#state === 'open' || this.#state === state) return true;
    return this.#state === 'committing' && this.#ending === undefined;
  }

  /** Concurrent calls for the same ending share one promise. */
  #end(state: 'committing' | 'aborting', end: () => Promise<void>): Promise<void> {
    if (!this.#mayEnd(state)) return Promise.reject(this.#endedError());
    this.#state = state;
    this.#timer.cancel();
    this.#ending ??= end().finally(() => (this.#ending = undefined));
    return this.#ending;
  }

  async #commit(): Promise<void> {
    await this.#awaitOperations();
    const failure = this.#failure;
    if (failure !== undefined) {
      // If the abort fails too, the broker aborts the transaction on timeout.
      await this.#abort().catch(() => this.#finish('aborted'));
      throw transactionAborted(this.id, failure);
    }
    this.#endSent = true;
    try {
      await this.#deps.coordinator.commit(this.id);
    } catch (error) {
      if (error instanceof TransportError && error.retriable) throw error;
      const ended = error instanceof TransportError && error.code === 'TRANSACTION_ENDED';
      this.#finish(ended ? 'timed-out' : 'error');
      throw error;
    }
    this.#finish('committed');
  }

  async #abort(once = false): Promise<void> {
    await this.#awaitOperations();
    this.#endSent = true;
    try {
      await this.#deps.coordinator.abort(this.id, once);
    } catch (error) {
      // An earlier commit succeeded although it reported an error.
      if (error instanceof TransportError && error.code === 'TRANSACTION_ENDED') this.#finish('committed');
      throw error;
    }
    this.#finish('aborted');
  }

  #onTimeout(): void {
    if (this.#state !== 'open') return;
    this.#state = 'timed-out';
    // The broker aborts it anyway, but an explicit abort tells us when the messages can be redelivered.
    const aborting = this.#awaitOperations().then(() => this.#deps.coordinator.abort(this.id));
    catchIfPromise(aborting.catch(() => undefined).then(() => this.#finish('timed-out')));
  }

  /** Waits until every operation is confirmed or has failed. */
  async #awaitOperations(): Promise<void> {
    for (const publisher of this.#publishers) publisher.flush();
    while (this.#pendingOperations.size > 0) await Promise.allSettled([...this.#pendingOperations]);
  }

  #finish(state: 'committed' | 'aborted' | 'timed-out' | 'error'): void {
    this.#state = state;
    this.#endSent = true;
    for (const member of this.#participants) {
      if (state === 'committed') member.committed();
      else if (state !== 'error') member.aborted();
    }
    this.#participants.clear();
    this.#deps.forget(this);
  }

  #endedError(): TransportError {
    const { clock, deadlineMs, timeoutMs } = this.#deps;
    const isLate = this.#state === 'timed-out' || (!this.#endSent && clock.now() >= deadlineMs);
    return transactionEnded(this.id, isLate ? `it timed out after ${timeoutMs} ms` : `its state is ${this.#state}`);
  }
}

/**
 * Validates and returns a call's transaction, if any.
 * @param place the required owner, or undefined for any.
 * @throws ConfigurationError
 */
export function transactionOf(options: InTransaction | undefined, place?: object): OpenTransaction | undefined {
  if (options === undefined) return undefined;
  // This runs for every message, so valid options skip the checker.
  const given = (options as InTransaction | null)?.transaction;
  if (given instanceof OpenTransaction && given.place === place && Object.keys(options).length === 1) return given;
  const check = new OptionChecker();
  if (!check.object('options', options, '{ transaction }')) throw new ConfigurationError(check.problems);
  check.unknownOptions(options, ['transaction']);
  const { transaction } = options as InTransaction;
  if (transaction !== undefined && !(transaction instanceof OpenTransaction)) {
    check.problem(`"transaction" must be created by newTransaction(), got ${describeValue(transaction)}`);
  } else if (transaction !== undefined && place !== undefined && transaction.place !== place) {
    check.problem('"transaction" belongs to another broker or client; call newTransaction() on this transport');
  }
  check.throwIfAny();
  return transaction as OpenTransaction | undefined;
}
