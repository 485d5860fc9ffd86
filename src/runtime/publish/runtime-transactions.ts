// Implements `runtime.transaction()` and the startup check that the broker supports transactions.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { PulseworkError, TransportError, catchIfPromise, toError, type ErrorCode } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import { deferred, sleep, type Deferred } from '../../core/base/waits.js';
import type { Topic } from '../../core/message/topic.js';
import { DEFAULT_TRANSACTIONAL_OPTIONS, type TransactionalOptions } from '../../core/handler/transactional-options.js';
import type { Clock } from '../../ports/clock.js';
import type { Transaction, TransactionOptions } from '../../ports/transaction.js';
import type { Transport } from '../../ports/transport.js';
import { startFailedError } from '../base/lifecycle.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { classifyPublishFailure, tagErrorAsOutage } from '../base/publish-failure.js';
import type { Publishers } from './publishers.js';
import { createTopicPublisher, type TopicPublisher } from './topic-publisher.js';

export interface RuntimeTransaction {
  /**
   * Returns a publisher for this transaction. Consumers see its messages only after the commit. A failed publish aborts
   * the transaction, even if you catch the error.
   */
  publisher<In>(topic: Topic<In>): TopicPublisher<In>;
  /** Aborts when the transaction times out or the shutdown deadline passes. */
  readonly signal: AbortSignal;
}

/** The callback of `runtime.transaction()`, which returns its result. Publish before the callback resolves. */
export type TransactionWork<T> = (transaction: RuntimeTransaction) => T | Promise<T>;

export type RuntimeTransactionOptions = Pick<TransactionalOptions, 'timeoutMs'> & Pick<TransactionOptions, 'scalable'>;

export interface RuntimeTransactionsDependencies {
  readonly transport: Transport;
  readonly publishers: Publishers;
  readonly calls: TimedCalls;
  readonly clock: Clock;
  readonly random: () => number;
  readonly fullName: (name: string) => string;
}

const ENABLE_TRANSACTIONS_HINT =
  'enable transactions on the brokers (transactionCoordinatorEnabled=true), or remove "transactional"';

const NO_TRANSACTION_SUPPORT_CODES: readonly ErrorCode[] = ['TRANSACTIONS_UNAVAILABLE', 'NOT_SUPPORTED', 'NOT_ALLOWED'];

/** Backoff for retrying an unconfirmed commit. */
const COMMIT_BACKOFF = exponentialBackoff({ minMs: 100, maxMs: 5_000 });

export class RuntimeTransactions {
  readonly #deps: RuntimeTransactionsDependencies;
  readonly #openTransactions = new Set<TransactionScope>();

  constructor(deps: RuntimeTransactionsDependencies) {
    this.#deps = deps;
  }

  /** Opens and aborts a trial transaction for `handler`. @throws PulseworkError START_FAILED if that fails. */
  async checkBrokerSupport(handler: string, scalable: boolean): Promise<void> {
    try {
      const transaction = await this.#begin(DEFAULT_TRANSACTIONAL_OPTIONS.timeoutMs, scalable);
      await this.#deps.calls.run('aborting a transaction', () => transaction.abort());
    } catch (error) {
      const what = `handler ${JSON.stringify(handler)} cannot start: it is "transactional", but opening a transaction failed`;
      throw startFailedError(
        isTransactionsUnavailableError(error) ? `${what}; ${ENABLE_TRANSACTIONS_HINT}` : what,
        error,
      );
    }
  }

  async run<T>(work: TransactionWork<T>, options: RuntimeTransactionOptions = {}): Promise<T> {
    const check = new OptionChecker('transaction');
    check.required({ work }, { work: 'a function that publishes' });
    check.function('work', work);
    check.options(options, ['timeoutMs', 'scalable']);
    check.boolean('scalable', options.scalable);
    check.durationMs('timeoutMs', options.timeoutMs, { minMs: 1 });
    check.throwIfAny();
    const { timeoutMs = DEFAULT_TRANSACTIONAL_OPTIONS.timeoutMs, scalable = false } = options;
    const deadlineMs = this.#deps.clock.now() + timeoutMs;
    const open = new TransactionScope(await this.#begin(timeoutMs, scalable), {
      ...this.#deps,
      deadlineMs,
      timeoutMs,
    });
    this.#openTransactions.add(open);
    try {
      return await open.run(work);
    } finally {
      this.#openTransactions.delete(open);
    }
  }

  /** Resolves when no transaction is open. */
  async whenIdle(): Promise<void> {
    while (this.#openTransactions.size > 0)
      await Promise.allSettled([...this.#openTransactions].map(({ ended }) => ended.promise));
  }

  /** Interrupts all open transactions. */
  interrupt(reason: Error): void {
    for (const open of this.#openTransactions) open.interrupt(reason);
  }

  async #begin(timeoutMs: number, scalable: boolean): Promise<Transaction> {
    const { transport, calls } = this.#deps;
    const begin = transport.newTransaction?.bind(transport);
    if (begin === undefined || !transport.capabilities.has('transactions'))
      throw new TransportError('NOT_SUPPORTED', `the ${transport.name} transport does not support transactions`, {
        retriable: false,
      });
    let begun: Promise<Transaction> | undefined;
    try {
      return await calls.run(
        'beginning a transaction',
        () => (begun = begin({ timeoutMs, ...(scalable && { scalable }) })),
      );
    } catch (error) {
      // Abort a transaction that begins after the timeout, so that consumers do not wait for it.
      catchIfPromise(begun?.then((late) => late.abort()));
      tagErrorAsOutage(classifyPublishFailure(error, undefined));
      throw error;
    }
  }
}

interface TransactionScopeDependencies extends RuntimeTransactionsDependencies {
  readonly timeoutMs: number;
  /** When the broker aborts the transaction, in epoch milliseconds. */
  readonly deadlineMs: number;
}

/** One function and its transaction. */
class TransactionScope implements RuntimeTransaction {
  readonly ended: Deferred = deferred();
  readonly #transaction: Transaction;
  readonly #deps: TransactionScopeDependencies;
  readonly #abortController = new AbortController();
  readonly #pendingPublishes = new Set<Promise<unknown>>();
  #firstPublishError: Error | undefined;
  #acceptsPublishes = true;

  constructor(transaction: Transaction, deps: TransactionScopeDependencies) {
    this.#transaction = transaction;
    this.#deps = deps;
  }

  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  publisher<In>(topic: Topic<In>): TopicPublisher<In> {
    const where = { transaction: this.#transaction };
    const inner = createTopicPublisher(topic, { ...this.#deps, where, requireOpen: () => this.#requireOpen() });
    return { publish: (payload, options) => this.#trackPublish(inner.publish(payload, options)) };
  }

  /** Called on timeout or shutdown. */
  interrupt(reason: Error): void {
    this.#abortController.abort(reason);
  }

  async run<T>(work: TransactionWork<T>): Promise<T> {
    const { clock, deadlineMs } = this.#deps;
    const timer = clock.setTimer(Math.max(0, deadlineMs - clock.now()), () => this.interrupt(this.#timeoutError()));
    try {
      const result = await this.#rejectOnInterrupt(async () => work(this));
      await this.#rejectOnInterrupt(() => this.#awaitPublishes());
      timer.cancel();
      await this.#commit();
      return result;
    } catch (error) {
      timer.cancel();
      await this.#abort();
      throw error;
    } finally {
      this.#acceptsPublishes = false;
      this.ended.resolve();
    }
  }

  #requireOpen(): void {
    if (!this.#acceptsPublishes)
      throw new PulseworkError(
        'ILLEGAL_STATE',
        'the transaction has ended; call publish() before the transaction callback returns',
      );
    this.signal.throwIfAborted();
  }

  #trackPublish<T>(publishing: Promise<T>): Promise<T> {
    this.#pendingPublishes.add(publishing);
    const done = (): void => void this.#pendingPublishes.delete(publishing);
    publishing.then(done, (error: unknown) => {
      this.#firstPublishError ??= toError(error);
      done();
    });
    return publishing;
  }

  #rejectOnInterrupt<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const onAbort = (): void => reject(toError(this.signal.reason));
      if (this.signal.aborted) return onAbort();
      this.signal.addEventListener('abort', onAbort, { once: true });
      const ended = work();
      void ended.finally(() => this.signal.removeEventListener('abort', onAbort)).catch(() => undefined);
      ended.then(resolve, reject);
    });
  }

  /** Waits for all publishes, including those that the callback did not await. */
  async #awaitPublishes(): Promise<void> {
    while (this.#pendingPublishes.size > 0) await Promise.allSettled(this.#pendingPublishes);
    this.#acceptsPublishes = false;
    if (this.#firstPublishError === undefined) return;
    const message = `the transaction was aborted, not committed, because a publish in it failed: ${this.#firstPublishError.message}`;
    throw new TransportError('TRANSACTION_ABORTED', message, { retriable: false, cause: this.#firstPublishError });
  }

  /** Retries an unconfirmed commit until the result is known or the transaction times out. */
  async #commit(): Promise<void> {
    const { calls, clock, random, deadlineMs } = this.#deps;
    for (let repeats = 0; ; repeats++) {
      try {
        await calls.run('committing a transaction', () => this.#transaction.commit());
        return;
      } catch (error) {
        if (this.#transaction.state === 'committed') return;
        const isPermanent = error instanceof TransportError && !error.retriable;
        // On a retry, "transaction ended" does not reveal whether the earlier commit succeeded.
        if (isPermanent && repeats === 0) throw error;
        if (isPermanent || calls.closed || clock.now() >= deadlineMs) throw commitOutcomeUnknownError(error);
      }
      await sleep(clock, COMMIT_BACKOFF(repeats, random));
    }
  }

  /** If this fails, the broker aborts the transaction when it times out. */
  async #abort(): Promise<void> {
    if (this.#transaction.state === 'committed') return;
    await this.#deps.calls.run('aborting a transaction', () => this.#transaction.abort()).catch(() => undefined);
  }

  #timeoutError(): TransportError {
    const message = `the transaction was not committed within ${this.#deps.timeoutMs} ms; its messages are discarded`;
    const error = new TransportError('TRANSACTION_ENDED', message, { retriable: false });
    // The broker was slow, not the caller's function.
    if (this.#pendingPublishes.size > 0) tagErrorAsOutage({ kind: 'transient', error });
    return error;
  }
}

function commitOutcomeUnknownError(cause: unknown): TransportError {
  const message = 'the broker did not confirm the commit; the transaction may or may not be committed';
  return new TransportError('TRANSACTION_OUTCOME_UNKNOWN', message, { retriable: false, cause });
}

/** Whether transactions are disabled or forbidden for this client. Other errors carry their own advice. */
function isTransactionsUnavailableError(error: unknown): boolean {
  return error instanceof TransportError && NO_TRANSACTION_SUPPORT_CODES.includes(error.code);
}
