// Begins transactions, and makes sure that their outcome reaches every partition and subscription.
//
// Pulsar's coordinator skips a topic whose bundle is being unloaded, but still confirms the commit. The topic later aborts
// its part. The response does not reveal a skip, so the client repeats every outcome while a guard prevents that abort.
import { TransportError, catchIfPromise } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/waits.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import { OpenTransaction, type CoordinatorCalls } from '../../../transactions/open-transaction.js';
import type { ResolvedTransactionOptions } from '../../../transactions/transaction-options.js';
import { isPermanent, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosed } from '../network/server-errors.js';
import type { TransactionAction } from '../protocol/transaction-commands.js';
import { RepeatedAborts } from './second-aborts.js';
import { TransactionCoordinators, isTransactionEndedError } from './transaction-coordinators.js';
import { TransactionGuards } from './transaction-guards.js';
import { TransactionParticipants, type Participant } from './transaction-participants.js';
import type { WireContext } from './wire-context.js';

/** How long an outcome is repeated and guarded. A topic needs about a minute to recover from a broker crash. */
const OUTCOME_RESEND_WINDOW_MS = minutes(2);
/** A skipped partition delivers nothing until it learns the outcome, so the backoff stays short. */
const MAX_BACKOFF_MS = 2_000;
/** After this time, `commit` and `abort` resolve and the repeats continue in the background. */
const MAX_CONFIRMATION_WAIT_MS = 5_000;

interface GuardedTransaction {
  readonly id: TransactionId;
  readonly deadlineMs: number;
  readonly participants: Participant[];
  readonly releaseGuard: () => void;
}

export class WireTransactions {
  readonly #context: WireContext;
  readonly #retryOptions: RetryOptions;
  readonly #coordinators: TransactionCoordinators;
  readonly #scalableCoordinators: TransactionCoordinators;
  readonly #participants: TransactionParticipants;
  readonly #guards: TransactionGuards;
  readonly #unconfirmedCommits = new Set<Promise<void>>();
  readonly #repeatedAborts: RepeatedAborts;
  #closed = false;

  constructor(context: WireContext) {
    const { options } = context;
    const reconnectMaxMs = Math.max(options.reconnectMinMs, Math.min(options.reconnectMaxMs, MAX_BACKOFF_MS));
    this.#context = context;
    this.#retryOptions = { ...options, operationTimeoutMs: OUTCOME_RESEND_WINDOW_MS, reconnectMaxMs };
    this.#coordinators = new TransactionCoordinators(context);
    this.#scalableCoordinators = new TransactionCoordinators(context, 'scalable');
    this.#participants = new TransactionParticipants(context, this.#retryOptions);
    this.#repeatedAborts = new RepeatedAborts(this.#participants, options.clock);
    this.#guards = new TransactionGuards(
      {
        open: (tcId, timeoutMs) => this.#coordinators.open(tcId, timeoutMs),
        abort: (id, once) => (once ? this.#coordinators.tryAbort(id) : this.#forceEnd(id)),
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
    const tcId = await coordinators.choose();
    if (this.#closed) throw alreadyClosed('the wire client');
    // Segments read the outcome from the metadata store, so none can be skipped.
    const repeats = !scalable && repeatTransactionOutcomes && this.#participants.isAuthorized;
    const release = repeats ? await this.#guards.acquire(tcId, timeoutMs + OUTCOME_RESEND_WINDOW_MS) : undefined;
    try {
      const opened = await coordinators.open(tcId, timeoutMs);
      const coordinator = release
        ? this.#callsWithOutcomeResend({ ...opened, participants: [], releaseGuard: release })
        : coordinators;
      return new OpenTransaction({ ...opened, coordinator, place: this.#context, clock, timeoutMs, scalable, forget });
    } catch (error) {
      release?.();
      throw error;
    }
  }

  /** Warns now, instead of at the first commit, if the broker will reject repeated outcomes. */
  checkOutcomeResendAllowed(participant: Participant): void {
    const { authentication, repeatTransactionOutcomes } = this.#context.options;
    if (repeatTransactionOutcomes && authentication !== undefined)
      void this.#participants.probeAuthorization(participant);
  }

  /** Waits up to `operationTimeoutMs` for topics to confirm the commits and the second aborts, then ends the guards. */
  async close(): Promise<void> {
    this.#closed = true;
    const outcomes = Promise.all([...this.#unconfirmedCommits, this.#repeatedAborts.finish()]);
    await this.#waitWithTimeout(outcomes, this.#context.options.operationTimeoutMs);
    this.#repeatedAborts.cancel();
    await this.#guards.close();
  }

  /** Lets `close` end without the second aborts. */
  destroy(): void {
    this.#repeatedAborts.cancel();
  }

  #callsWithOutcomeResend(transaction: GuardedTransaction): CoordinatorCalls {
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

  async #abort(transaction: GuardedTransaction): Promise<void> {
    transaction.releaseGuard();
    try {
      await this.#coordinators.abort(transaction.id);
    } catch (error) {
      // The coordinator can also skip a topic when the transaction times out.
      catchIfPromise(
        this.#forceEnd(transaction.id).then((outcome) => this.#resendOutcome(transaction, outcome ?? 'abort')),
      );
      throw error;
    }
    await this.#waitWithTimeout(this.#resendOutcome(transaction, 'abort'), MAX_CONFIRMATION_WAIT_MS);
  }

  async #commit(transaction: GuardedTransaction): Promise<void> {
    try {
      await this.#coordinators.commit(transaction.id);
    } catch (error) {
      if (error instanceof TransportError && error.code === 'TRANSACTION_OUTCOME_UNKNOWN') {
        catchIfPromise(this.#holdGuardDuring(transaction, this.#resendUnknownOutcome(transaction, error.cause)));
      } else if (isPermanent(error)) {
        transaction.releaseGuard();
        if (isTransactionEndedError(error)) catchIfPromise(this.#resendOutcome(transaction, 'abort'));
      }
      throw error;
    }
    await this.#waitWithTimeout(
      this.#holdGuardDuring(transaction, this.#resendOutcome(transaction, 'commit')),
      MAX_CONFIRMATION_WAIT_MS,
    );
  }

  /**
   * Once the coordinator has forgotten a transaction, only skipped topics still react to a commit. Before the deadline,
   * the transaction must have been committed. After it, the transaction may have timed out instead. Committing only the
   * publishes can then duplicate a result, but cannot lose one.
   */
  async #resendUnknownOutcome(transaction: GuardedTransaction, cause: unknown): Promise<void> {
    const mayBeAborted = !isTransactionEndedError(cause) || this.#context.options.clock.now() >= transaction.deadlineMs;
    const outcome = isTransactionEndedError(cause) ? undefined : await this.#forceEnd(transaction.id);
    if (outcome !== undefined) return this.#resendOutcome(transaction, outcome);
    const participants = transaction.participants.filter((each) => !mayBeAborted || each.subscription === undefined);
    return this.#resendOutcome({ ...transaction, participants }, 'commit');
  }

  #forceEnd(id: TransactionId): Promise<TransactionAction | undefined> {
    return retryTransient(() => this.#coordinators.tryAbort(id), this.#retryOptions);
  }

  async #resendOutcome({ id, participants }: GuardedTransaction, action: TransactionAction): Promise<void> {
    await Promise.all(participants.map((participant) => this.#participants.sendOutcome(id, action, participant)));
    if (action === 'abort') this.#repeatedAborts.schedule(id, participants);
  }

  #holdGuardDuring({ releaseGuard }: GuardedTransaction, repeating: Promise<void>): Promise<void> {
    const finish = (): void => {
      this.#unconfirmedCommits.delete(finished);
      releaseGuard();
    };
    const finished = repeating.then(finish, finish);
    this.#unconfirmedCommits.add(finished);
    return finished;
  }

  #waitWithTimeout(work: Promise<unknown>, limitMs: number): Promise<boolean> {
    return endsWithin(this.#context.options.clock, Promise.allSettled([work]), limitMs);
  }
}
