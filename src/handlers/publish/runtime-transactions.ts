// Implements `runtime.transaction()` and the startup check that the broker supports transactions.
import { assertTimeUnits } from '../../core/handler/mistaken-time.js';
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { PulseworkError, TransportError, toError, type ErrorCode } from '../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { sleep } from '../../core/base/async/waits.js';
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
import { TransactionRunner, classifyCommitFailure } from './transaction-runner.js';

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

const TRANSACTION_OPTIONS = {
  timeoutMs: option.durationMs({ minMs: 1 }),
  scalable: option.boolean(),
} satisfies OptionTable<RuntimeTransactionOptions>;

export class RuntimeTransactions {
  readonly #deps: RuntimeTransactionsDependencies;
  readonly #runner: TransactionRunner;
  /** Includes the transactions that are still beginning. */
  readonly #scopes = new Set<TransactionScope>();

  constructor(deps: RuntimeTransactionsDependencies) {
    this.#deps = deps;
    this.#runner = new TransactionRunner(deps.transport, deps.calls);
  }

  /** Opens and aborts a trial transaction for `handler`. @throws PulseworkError START_FAILED if that fails. */
  async checkBrokerSupport(handler: string, scalable: boolean): Promise<void> {
    try {
      const transaction = await this.#runner.begin(DEFAULT_TRANSACTIONAL_OPTIONS.timeoutMs, scalable);
      const error = await this.#runner.end('abort', transaction);
      if (error !== undefined) throw error;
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
    checkOptionsArgument(TRANSACTION_OPTIONS, options, check);
    check.throwIfAny();
    const { timeoutMs = DEFAULT_TRANSACTIONAL_OPTIONS.timeoutMs, scalable = false } = options;
    const { clock } = this.#deps;
    assertTimeUnits('transaction', { timeoutMs }, clock);
    const deadlineMs = clock.elapsedMs() + timeoutMs;
    const scope = new TransactionScope({ ...this.#deps, runner: this.#runner, deadlineMs, timeoutMs, scalable });
    this.#scopes.add(scope);
    try {
      return await scope.run(work);
    } finally {
      this.#scopes.delete(scope);
      scope.ended.resolve();
    }
  }

  /** Resolves when no transaction is beginning or open. */
  async whenIdle(): Promise<void> {
    while (this.#scopes.size > 0) await Promise.all([...this.#scopes].map(({ ended }) => ended.promise));
  }

  /** Interrupts all transactions. If one is still beginning, its callback does not run. */
  interrupt(reason: Error): void {
    for (const scope of this.#scopes) scope.interrupt(reason);
  }
}

interface TransactionScopeDependencies extends RuntimeTransactionsDependencies {
  readonly runner: TransactionRunner;
  readonly timeoutMs: number;
  readonly scalable: boolean;
  /** When the broker aborts the transaction, in elapsed time. */
  readonly deadlineMs: number;
}

/** One call of `runtime.transaction()`. */
class TransactionScope {
  readonly ended: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  readonly #deps: TransactionScopeDependencies;
  readonly #abortController = new AbortController();
  readonly #pendingPublishes = new Set<Promise<unknown>>();
  #firstPublishError: Error | undefined;
  #acceptsPublishes = true;

  constructor(deps: TransactionScopeDependencies) {
    this.#deps = deps;
  }

  /** Called on timeout or shutdown. */
  interrupt(reason: Error): void {
    this.#abortController.abort(reason);
  }

  async run<T>(work: TransactionWork<T>): Promise<T> {
    const { runner, clock, deadlineMs } = this.#deps;
    const transaction = await this.#begin();
    const timer = clock.setTimer(Math.max(0, deadlineMs - clock.elapsedMs()), () =>
      this.interrupt(this.#timeoutError()),
    );
    const handle: RuntimeTransaction = {
      signal: this.#abortController.signal,
      publisher: (topic) => this.#createPublisher(topic, transaction),
    };
    try {
      const result = await this.#rejectOnInterrupt(async () => work(handle));
      await this.#rejectOnInterrupt(() => this.#awaitPublishes());
      timer.cancel();
      await this.#commit(transaction);
      return result;
    } catch (error) {
      timer.cancel();
      if (transaction.state !== 'committed') await runner.end('abort', transaction);
      throw error;
    } finally {
      this.#acceptsPublishes = false;
    }
  }

  async #begin(): Promise<Transaction> {
    const { runner, timeoutMs, scalable } = this.#deps;
    try {
      return await runner.begin(timeoutMs, scalable);
    } catch (error) {
      tagErrorAsOutage(classifyPublishFailure(error, undefined));
      throw error;
    }
  }

  #createPublisher<In>(topic: Topic<In>, transaction: Transaction): TopicPublisher<In> {
    const where = { transaction };
    const inner = createTopicPublisher(topic, { ...this.#deps, where, requireOpen: () => this.#requireOpen() });
    return { publish: (payload, options) => this.#trackPublish(inner.publish(payload, options)) };
  }

  #requireOpen(): void {
    if (!this.#acceptsPublishes) {
      throw new PulseworkError(
        'ILLEGAL_STATE',
        'the transaction has ended; call publish() before the transaction callback returns',
      );
    }
    this.#abortController.signal.throwIfAborted();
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
    const { signal } = this.#abortController;
    return new Promise((resolve, reject) => {
      const onAbort = (): void => reject(toError(signal.reason));
      if (signal.aborted) return onAbort();
      signal.addEventListener('abort', onAbort, { once: true });
      const ended = work();
      void ended.finally(() => signal.removeEventListener('abort', onAbort)).catch(() => undefined);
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
  async #commit(transaction: Transaction): Promise<void> {
    const { runner, calls, clock, random, deadlineMs } = this.#deps;
    for (let repeats = 0; ; repeats++) {
      const error = await runner.end('commit', transaction);
      if (error === undefined) return;
      // The error of a first commit already tells the caller what happened.
      if (classifyCommitFailure(error, repeats > 0) !== 'unconfirmed') {
        throw repeats === 0 ? error : commitOutcomeUnknownError(error);
      }
      if (calls.closed || clock.elapsedMs() >= deadlineMs) throw commitOutcomeUnknownError(error);
      await sleep(clock, COMMIT_BACKOFF(repeats, random));
    }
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
