// Begins transactions, and makes sure that their outcome reaches every partition and subscription.
//
// Pulsar's coordinator skips a topic whose bundle is being unloaded, but still confirms the commit. The topic later aborts
// its part. The response does not reveal a skip, so the client repeats every outcome while a guard prevents that abort.
import { TransportError, containRejection } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/waits.js';
import type { TransactionId } from '../../../core/message/transaction-id.js';
import { OpenTransaction, type CoordinatorCalls } from '../../../transactions/open-transaction.js';
import type { ResolvedTransactionOptions } from '../../../transactions/transaction-options.js';
import { isPermanent, retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { alreadyClosed } from '../network/server-errors.js';
import type { TransactionAction } from '../protocol/transaction-commands.js';
import { SecondAborts } from './second-aborts.js';
import { TransactionCoordinators, isEnded } from './transaction-coordinators.js';
import { TransactionGuards } from './transaction-guards.js';
import { TransactionParticipants, type Participant } from './transaction-participants.js';
import type { WireContext } from './wire-context.js';

/** How long an outcome is repeated and guarded. A topic needs about a minute to recover from a broker crash. */
const REPEAT_MS = minutes(2);
/** A skipped partition delivers nothing until it learns the outcome, so the backoff stays short. */
const MAX_BACKOFF_MS = 2_000;
/** After this time, `commit` and `abort` resolve and the repeats continue in the background. */
const WAIT_MS = 5_000;

interface Guarded {
  readonly id: TransactionId;
  readonly deadlineMs: number;
  readonly participants: Participant[];
  readonly release: () => void;
}

export class WireTransactions {
  readonly #context: WireContext;
  readonly #retries: RetryOptions;
  readonly #coordinators: TransactionCoordinators;
  readonly #scalableCoordinators: TransactionCoordinators;
  readonly #participants: TransactionParticipants;
  readonly #guards: TransactionGuards;
  readonly #unconfirmedCommits = new Set<Promise<void>>();
  readonly #secondAborts: SecondAborts;
  #closed = false;

  constructor(context: WireContext) {
    const { options } = context;
    const reconnectMaxMs = Math.max(options.reconnectMinMs, Math.min(options.reconnectMaxMs, MAX_BACKOFF_MS));
    this.#context = context;
    this.#retries = { ...options, operationTimeoutMs: REPEAT_MS, reconnectMaxMs };
    this.#coordinators = new TransactionCoordinators(context);
    this.#scalableCoordinators = new TransactionCoordinators(context, 'scalable');
    this.#participants = new TransactionParticipants(context, this.#retries);
    this.#secondAborts = new SecondAborts(this.#participants, options.clock);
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
    const repeats = !scalable && repeatTransactionOutcomes && this.#participants.isAllowed;
    const release = repeats ? await this.#guards.hold(tcId, timeoutMs + REPEAT_MS) : undefined;
    try {
      const opened = await coordinators.open(tcId, timeoutMs);
      const coordinator = release ? this.#repeating({ ...opened, participants: [], release }) : coordinators;
      return new OpenTransaction({ ...opened, coordinator, place: this.#context, clock, timeoutMs, scalable, forget });
    } catch (error) {
      release?.();
      throw error;
    }
  }

  /** Warns now, instead of at the first commit, if the broker will reject repeated outcomes. */
  checkRepeats(participant: Participant): void {
    const { authentication, repeatTransactionOutcomes } = this.#context.options;
    if (repeatTransactionOutcomes && authentication !== undefined) void this.#participants.probe(participant);
  }

  /** Waits up to `operationTimeoutMs` for topics to confirm the commits and the second aborts, then ends the guards. */
  async close(): Promise<void> {
    this.#closed = true;
    const outcomes = Promise.all([...this.#unconfirmedCommits, this.#secondAborts.finish()]);
    await this.#waitFor(outcomes, this.#context.options.operationTimeoutMs);
    this.#secondAborts.cancel();
    await this.#guards.close();
  }

  /** Lets `close` end without the second aborts. */
  destroy(): void {
    this.#secondAborts.cancel();
  }

  #repeating(transaction: Guarded): CoordinatorCalls {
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

  async #abort(transaction: Guarded): Promise<void> {
    transaction.release();
    try {
      await this.#coordinators.abort(transaction.id);
    } catch (error) {
      // The coordinator can also skip a topic when the transaction times out.
      containRejection(this.#forceEnd(transaction.id).then((outcome) => this.#repeat(transaction, outcome ?? 'abort')));
      throw error;
    }
    await this.#waitFor(this.#repeat(transaction, 'abort'), WAIT_MS);
  }

  async #commit(transaction: Guarded): Promise<void> {
    try {
      await this.#coordinators.commit(transaction.id);
    } catch (error) {
      if (error instanceof TransportError && error.code === 'TRANSACTION_OUTCOME_UNKNOWN') {
        containRejection(this.#guardDuring(transaction, this.#repeatUnknown(transaction, error.cause)));
      } else if (isPermanent(error)) {
        transaction.release();
        if (isEnded(error)) containRejection(this.#repeat(transaction, 'abort'));
      }
      throw error;
    }
    await this.#waitFor(this.#guardDuring(transaction, this.#repeat(transaction, 'commit')), WAIT_MS);
  }

  /**
   * Once the coordinator has forgotten a transaction, only skipped topics still react to a commit. Before the deadline,
   * the transaction must have been committed. After it, the transaction may have timed out instead. Committing only the
   * publishes can then duplicate a result, but cannot lose one.
   */
  async #repeatUnknown(transaction: Guarded, cause: unknown): Promise<void> {
    const mayBeAborted = !isEnded(cause) || this.#context.options.clock.now() >= transaction.deadlineMs;
    const outcome = isEnded(cause) ? undefined : await this.#forceEnd(transaction.id);
    if (outcome !== undefined) return this.#repeat(transaction, outcome);
    const participants = transaction.participants.filter((each) => !mayBeAborted || each.subscription === undefined);
    return this.#repeat({ ...transaction, participants }, 'commit');
  }

  #forceEnd(id: TransactionId): Promise<TransactionAction | undefined> {
    return retryTransient(() => this.#coordinators.tryAbort(id), this.#retries);
  }

  async #repeat({ id, participants }: Guarded, action: TransactionAction): Promise<void> {
    await Promise.all(participants.map((participant) => this.#participants.send(id, action, participant)));
    if (action === 'abort') this.#secondAborts.schedule(id, participants);
  }

  #guardDuring({ release }: Guarded, repeating: Promise<void>): Promise<void> {
    const finish = (): void => {
      this.#unconfirmedCommits.delete(finished);
      release();
    };
    const finished = repeating.then(finish, finish);
    this.#unconfirmedCommits.add(finished);
    return finished;
  }

  #waitFor(work: Promise<unknown>, limitMs: number): Promise<boolean> {
    return endsWithin(this.#context.options.clock, Promise.allSettled([work]), limitMs);
  }
}
