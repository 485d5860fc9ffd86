// Begins transactions, and makes sure that their outcome reaches every partition and subscription.
//
// Pulsar's coordinator skips a topic whose bundle is being unloaded, but still confirms the commit. The topic later aborts
// its part. The response does not reveal a skip, so the client repeats every outcome while a guard prevents that abort.
import { TransportError, catchIfPromise } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import { OpenTransaction, type CoordinatorClient } from '../../shared/transactions/open-transaction.js';
import type { ResolvedTransactionOptions } from '../../shared/transactions/transaction-options.js';
import { isPermanent, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosedError } from '../network/server-errors.js';
import type { TransactionAction } from '../protocol/transaction-commands.js';
import { AbortResender } from './abort-resender.js';
import { TransactionCoordinators, isTransactionEndedError } from './transaction-coordinators.js';
import { LowWaterMarkGuards } from './low-water-mark-guards.js';
import { TransactionOutcomeSender, type Participant } from './transaction-outcome-sender.js';
import type { WireContext } from './wire-context.js';

/** How long an outcome is repeated and guarded. A topic needs about a minute to recover from a broker crash. */
const OUTCOME_RESEND_WINDOW_MS = minutes(2);
/** A skipped partition delivers nothing until it learns the outcome, so the backoff stays short. */
const MAX_OUTCOME_RESEND_BACKOFF_MS = 2_000;
/** After this time, `commit` and `abort` resolve and the repeats continue in the background. */
const MAX_OUTCOME_CONFIRMATION_WAIT_MS = 5_000;

interface TransactionWithOutcomeResend {
  readonly id: TransactionId;
  readonly deadlineMs: number;
  readonly participants: Participant[];
  readonly releaseLowWaterMarkGuard: () => void;
}

export class WireTransactions {
  readonly #context: WireContext;
  readonly #retryOptions: RetryOptions;
  readonly #coordinators: TransactionCoordinators;
  readonly #scalableCoordinators: TransactionCoordinators;
  readonly #outcomeSender: TransactionOutcomeSender;
  readonly #lowWaterMarkGuards: LowWaterMarkGuards;
  readonly #unconfirmedCommits = new Set<Promise<void>>();
  readonly #abortResender: AbortResender;
  #closed = false;

  constructor(context: WireContext) {
    const { options } = context;
    const reconnectMaxMs = Math.max(
      options.reconnectMinMs,
      Math.min(options.reconnectMaxMs, MAX_OUTCOME_RESEND_BACKOFF_MS),
    );
    this.#context = context;
    this.#retryOptions = { ...options, operationTimeoutMs: OUTCOME_RESEND_WINDOW_MS, reconnectMaxMs };
    this.#coordinators = new TransactionCoordinators(context);
    this.#scalableCoordinators = new TransactionCoordinators(context, 'scalable');
    this.#outcomeSender = new TransactionOutcomeSender(context, this.#retryOptions);
    this.#abortResender = new AbortResender(this.#outcomeSender, options.clock);
    this.#lowWaterMarkGuards = new LowWaterMarkGuards(
      {
        beginTransaction: (tcId, timeoutMs) => this.#coordinators.beginTransaction(tcId, timeoutMs),
        abort: (id, once) => (once ? this.#coordinators.tryAbort(id) : this.#abortOrLearnOutcome(id)),
      },
      options.clock,
    );
  }

  /**
   * @throws TransportError TRANSACTIONS_UNAVAILABLE; CALL_TIMED_OUT, also if the coordinator has too many transactions.
   */
  async begin(
    { timeoutMs, scalable }: ResolvedTransactionOptions,
    forget: (ended: OpenTransaction) => void,
  ): Promise<OpenTransaction> {
    const { clock, repeatTransactionOutcomes } = this.#context.options;
    const coordinators = scalable ? this.#scalableCoordinators : this.#coordinators;
    const tcId = await coordinators.chooseCoordinatorId();
    if (this.#closed) throw alreadyClosedError('the wire client');
    // Segments read the outcome from the metadata store, so none can be skipped.
    const repeats = !scalable && repeatTransactionOutcomes && this.#outcomeSender.isAuthorizedToSendOutcomes;
    const release = repeats
      ? await this.#lowWaterMarkGuards.acquire(tcId, timeoutMs + OUTCOME_RESEND_WINDOW_MS)
      : undefined;
    try {
      const opened = await coordinators.beginTransaction(tcId, timeoutMs);
      const coordinator = release
        ? this.#createResendingCoordinator({ ...opened, participants: [], releaseLowWaterMarkGuard: release })
        : coordinators;
      return new OpenTransaction({
        ...opened,
        coordinator,
        owningBrokerOrClient: this.#context,
        clock,
        timeoutMs,
        scalable,
        onEnded: forget,
      });
    } catch (error) {
      release?.();
      throw error;
    }
  }

  /** Warns now, instead of at the first commit, if the broker will reject repeated outcomes. */
  checkOutcomeResendAllowed(participant: Participant): void {
    const { authentication, repeatTransactionOutcomes } = this.#context.options;
    if (repeatTransactionOutcomes && authentication !== undefined) {
      void this.#outcomeSender.probeAuthorization(participant);
    }
  }

  /** Waits up to `operationTimeoutMs` for topics to confirm the commits and the second aborts, then ends the guards. */
  async close(): Promise<void> {
    this.#closed = true;
    const outcomes = Promise.all([...this.#unconfirmedCommits, this.#abortResender.closeAndAwaitPending()]);
    await this.#waitWithTimeout(outcomes, this.#context.options.operationTimeoutMs);
    this.#abortResender.closeAndCancelPending();
    await this.#lowWaterMarkGuards.close();
  }

  /** Lets `close` end without the second aborts. */
  destroy(): void {
    this.#abortResender.closeAndCancelPending();
  }

  #createResendingCoordinator(transaction: TransactionWithOutcomeResend): CoordinatorClient {
    return {
      addPartition: async (id, topic) => {
        await this.#coordinators.addPartition(id, topic);
        transaction.participants.push({ topic });
      },
      addSubscription: async (id, topic, subscription) => {
        await this.#coordinators.addSubscription(id, topic, subscription);
        transaction.participants.push({ topic, subscription });
      },
      commit: () => this.#commit(transaction),
      abort: (id, once) => (once === true ? this.#coordinators.abort(id, once) : this.#abort(transaction)),
    };
  }

  async #abort(transaction: TransactionWithOutcomeResend): Promise<void> {
    transaction.releaseLowWaterMarkGuard();
    try {
      await this.#coordinators.abort(transaction.id);
    } catch (error) {
      // The coordinator can also skip a topic when the transaction times out.
      catchIfPromise(
        this.#abortOrLearnOutcome(transaction.id).then((outcome) =>
          this.#resendOutcome(transaction, outcome ?? 'abort'),
        ),
      );
      throw error;
    }
    await this.#waitWithTimeout(this.#resendOutcome(transaction, 'abort'), MAX_OUTCOME_CONFIRMATION_WAIT_MS);
  }

  async #commit(transaction: TransactionWithOutcomeResend): Promise<void> {
    try {
      await this.#coordinators.commit(transaction.id);
    } catch (error) {
      if (error instanceof TransportError && error.code === 'TRANSACTION_OUTCOME_UNKNOWN') {
        catchIfPromise(
          this.#holdLowWaterMarkDuring(transaction, this.#resolveUnknownOutcomeAndResend(transaction, error.cause)),
        );
      } else if (isPermanent(error)) {
        transaction.releaseLowWaterMarkGuard();
        if (isTransactionEndedError(error)) catchIfPromise(this.#resendOutcome(transaction, 'abort'));
      }
      throw error;
    }
    await this.#waitWithTimeout(
      this.#holdLowWaterMarkDuring(transaction, this.#resendOutcome(transaction, 'commit')),
      MAX_OUTCOME_CONFIRMATION_WAIT_MS,
    );
  }

  /**
   * Once the coordinator has forgotten a transaction, only skipped topics still react to a commit. Before the deadline,
   * the transaction must have been committed. After it, the transaction may have timed out instead. Committing only the
   * publishes can then duplicate a result, but cannot lose one.
   */
  async #resolveUnknownOutcomeAndResend(transaction: TransactionWithOutcomeResend, cause: unknown): Promise<void> {
    const mayBeAborted = !isTransactionEndedError(cause) || this.#context.options.clock.now() >= transaction.deadlineMs;
    const outcome = isTransactionEndedError(cause) ? undefined : await this.#abortOrLearnOutcome(transaction.id);
    if (outcome !== undefined) return this.#resendOutcome(transaction, outcome);
    const participants = transaction.participants.filter((each) => !mayBeAborted || each.subscription === undefined);
    return this.#resendOutcome({ ...transaction, participants }, 'commit');
  }

  #abortOrLearnOutcome(id: TransactionId): Promise<TransactionAction | undefined> {
    return retryTransient(() => this.#coordinators.tryAbort(id), this.#retryOptions);
  }

  async #resendOutcome({ id, participants }: TransactionWithOutcomeResend, action: TransactionAction): Promise<void> {
    await Promise.all(participants.map((participant) => this.#outcomeSender.sendOutcome(id, action, participant)));
    if (action === 'abort') this.#abortResender.schedule(id, participants);
  }

  #holdLowWaterMarkDuring(
    { releaseLowWaterMarkGuard }: TransactionWithOutcomeResend,
    repeating: Promise<void>,
  ): Promise<void> {
    const finish = (): void => {
      this.#unconfirmedCommits.delete(finished);
      releaseLowWaterMarkGuard();
    };
    const finished = repeating.then(finish, finish);
    this.#unconfirmedCommits.add(finished);
    return finished;
  }

  #waitWithTimeout(work: Promise<unknown>, limitMs: number): Promise<boolean> {
    return endsWithin(this.#context.options.clock, Promise.allSettled([work]), limitMs);
  }
}
