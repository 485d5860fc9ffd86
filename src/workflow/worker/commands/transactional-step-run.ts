// Runs one attempt of a step with `effects`, and commits its result together with its writes.
//
// The attempt fails or counts as cancelled only if it is certain that the step has not committed. Otherwise it stays in
// doubt, and the next attempt asks the store. The lock on the key makes that question wait for a commit in flight.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import { dependencyDown, isOutcome, poison } from '../../../core/outcome/outcome.js';
import type { StopReason } from '../../../core/outcome/stop-reason.js';
import type { RecordedOutcome } from '../../../core/formats/recorded-outcome.js';
import type { Clock } from '../../../ports/clock.js';
import type { EffectAnswer, EffectStore, EffectTransaction } from '../../../ports/effect-store.js';
import type { Logger } from '../../../ports/logger.js';
import type { OutgoingRow, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { runWithTx } from '../../../system/transaction-run.js';
import type { RunningStep } from '../../define/step-options.js';
import { fromStoredValue } from '../../define/plain-value.js';
import type { StoredChunk } from '../../events/stream-items.js';
import { describeCommand } from '../../execution/command.js';
import type { StepCommand } from '../../execution/commands/step.js';
import { toStoredResult, type AttemptEnd } from '../../execution/step-end.js';
import { effectKeyOf } from '../../rerun/earlier-effects.js';
import type { StepEffectStores, StoredResult } from '../../steps/step-effect-stores.js';
import { StepRun, type StepHost } from './step-run.js';

/** A store may answer `busy` without having waited. */
const MAX_BUSY_RETRY_MS = seconds(1);

const INTERRUPTED: AttemptEnd = { kind: 'interrupted' };
const IN_DOUBT: AttemptEnd = { kind: 'in-doubt' };

type Transaction = EffectTransaction<object>;
type StartArguments = Parameters<StepRun['start']>;

export interface TransactionalStepHost extends StepHost {
  readonly deps: { readonly clock: Clock; readonly logger: Logger; readonly effectStores: StepEffectStores };
  readonly record: WorkflowRecord;
  /** See `Lease`. */
  readonly lease: { readonly isHeld: boolean; awaitRenewal(): Promise<void>; suspendExpiry(): () => void };
  /** Replaces the step's chunks with those of the attempt that has committed. */
  writeAgain(chunks: readonly StoredChunk[]): void;
  /** False once this worker may be unable to record a result, for example because its lease has expired. */
  mayCommit(): boolean;
}

export class TransactionalStepRun {
  /** Receives the chunks that the function writes, which commit with its result. */
  readonly chunks: StoredChunk[] = [];
  /** The messages of the step's compensation, if an earlier run has committed it without recording it. */
  earlierMessages: readonly OutgoingRow[] = [];
  readonly #command: StepCommand;
  readonly #store: EffectStore<object>;
  readonly #host: TransactionalStepHost;
  readonly #stopController = new AbortController();
  /** Runs the step's function. The timeouts apply only to this part, not to the wait for a connection or the commit. */
  #functionRun: StepRun | undefined;

  constructor(command: StepCommand, store: EffectStore<object>, host: TransactionalStepHost) {
    this.#command = command;
    this.#store = store;
    this.#host = host;
  }

  start(...args: StartArguments): void {
    void this.#runWithConnection(args).then((end) => this.#host.onEnd(end));
  }

  /** Rolls back, unless the commit has begun. */
  stop(reason: StopReason, error: Error): void {
    this.#stopController.abort(error);
    this.#functionRun?.stop(reason, error);
  }

  async #runWithConnection(args: StartArguments): Promise<AttemptEnd> {
    const release = await this.#host.deps.effectStores.reserveConnection(this.#store, this.#stopController.signal);
    let resumeExpiry: (() => void) | undefined;
    try {
      const next = release === undefined ? this.#endWithoutAnswer(undefined) : await this.#findResultOrBegin();
      if ('kind' in next) return next;
      if (this.#host.deps.effectStores.blocksWorkflowStore(this.#store)) {
        resumeExpiry = this.#host.lease.suspendExpiry();
      }
      return await this.#runInTransaction(next.transaction, args);
    } finally {
      resumeExpiry?.();
      release?.();
    }
  }

  async #findResultOrBegin(): Promise<AttemptEnd | { readonly transaction: Transaction }> {
    try {
      const earlier = await this.#findResultOfEarlierRun();
      if (earlier !== undefined) return earlier;
      const answer = await this.#begin(effectKeyOf(this.#host.record, this.#command));
      if (answer.kind === 'recorded') return this.#endWithRecord(answer.outcome);
      const end =
        answer.transaction.followsUserCommit === true
          ? this.#endAfterOwnCommit()
          : this.#endIfRecordExpired(this.#command.interruptedRecordUntilMs);
      if (end === undefined) return { transaction: answer.transaction };
      await rollBack(answer.transaction);
      return end;
    } catch (error) {
      return this.#endWithoutAnswer(toError(error));
    }
  }

  /** In a retry or fork, the latest commit of the step or of its compensation says whether the writes exist. */
  async #findResultOfEarlierRun(): Promise<AttemptEnd | undefined> {
    const { transactions = [], result } = this.#command.earlierEffects ?? {};
    for (const { key, untilMs, isUndo, isShared } of transactions) {
      const answer = await this.#begin(key);
      if (answer.kind === 'recorded') {
        if (isUndo !== true) return this.#endWithRecord(answer.outcome, isShared);
        this.earlierMessages = this.#host.deps.effectStores.toResult(answer.outcome).messages ?? [];
        return undefined;
      }
      await rollBack(answer.transaction);
      const expired = this.#endIfRecordExpired(untilMs);
      if (expired !== undefined) return expired;
    }
    return result && returned(result);
  }

  #endWithRecord(outcome: RecordedOutcome, isShared?: true): AttemptEnd {
    const result = this.#host.deps.effectStores.toResult(outcome);
    this.#host.writeAgain(result.chunks ?? []);
    return returned(result, isShared);
  }

  /** @throws store errors, or the reason of a stop */
  async #begin(key: string): Promise<Exclude<EffectAnswer<object>, { kind: 'busy' }>> {
    const { clock, effectStores } = this.#host.deps;
    const { signal } = this.#stopController;
    for (;;) {
      signal.throwIfAborted();
      const answer = await effectStores.begin(this.#store, key);
      if (answer.kind !== 'busy') return answer;
      await sleep(clock, Math.min(answer.remainingMs, MAX_BUSY_RETRY_MS), signal);
    }
  }

  /** A missing record proves nothing after `untilMs`, so an operator must decide. */
  #endIfRecordExpired(untilMs: number | undefined): AttemptEnd | undefined {
    if (untilMs === undefined || this.#host.deps.clock.now() < untilMs) return undefined;
    const message = `${describeCommand(this.#command)} may have committed, but its record in store "${this.#store.name}" would have expired; check the database, and call resume() to run it again or terminate() to end the workflow`;
    return { kind: 'unverifiable', error: new PulseworkError('STORE_COMMIT_UNKNOWN', message) };
  }

  /** The store has not said whether the step is done. */
  #endWithoutAnswer(error: Error | undefined): AttemptEnd {
    const { interruptedRecordUntilMs, earlierEffects, isCancelled } = this.#command;
    const isStopped = this.#stopController.signal.aborted;
    // The next attempt asks about earlier runs in any case, but a cancelled step has none.
    const isInDoubt = interruptedRecordUntilMs !== undefined || (earlierEffects !== undefined && isCancelled);
    if (isStopped || error === undefined) return isInDoubt ? IN_DOUBT : INTERRUPTED;
    return isInDoubt ? this.#endInDoubt(error) : this.#endWithOutage(error);
  }

  /** No rollback can undo the earlier attempt's writes, so another attempt would make them twice. */
  #endAfterOwnCommit(): AttemptEnd {
    if (this.#command.isCancelled) return INTERRUPTED;
    const message =
      'an earlier attempt of the step sent its own COMMIT and did not finish; its writes remain, so check the database before you retry the workflow';
    return { kind: 'returned', value: poison(new PulseworkError('ILLEGAL_STATE', message)) };
  }

  #endInDoubt(error: Error): AttemptEnd {
    const { deps, record } = this.#host;
    deps.logger.warn('workflow step may have committed; its next attempt asks the database', {
      workflow: record.name,
      step: describeCommand(this.#command),
      store: this.#store.name,
      id: record.id,
      error,
    });
    return IN_DOUBT;
  }

  #endWithOutage(error: Error): AttemptEnd {
    return { kind: 'returned', value: dependencyDown(this.#store.name, { reason: error }) };
  }

  /** Call while holding the key. A worker that takes over later then waits for this transaction, and sees its result. */
  get #mayGoOn(): boolean {
    return !this.#stopController.signal.aborted && !this.#command.isCancelled && this.#host.mayCommit();
  }

  /** After a stall, only the store knows of a takeover. It cannot answer while this transaction holds its write lock. */
  get #needsRenewal(): boolean {
    const { lease, deps } = this.#host;
    return !lease.isHeld && !this.#stopController.signal.aborted && !deps.effectStores.blocksWorkflowStore(this.#store);
  }

  async #awaitRenewal(): Promise<void> {
    try {
      await this.#host.lease.awaitRenewal();
    } catch (error) {
      this.stop('lease lost', toError(error));
    }
  }

  async #runInTransaction(transaction: Transaction, args: StartArguments): Promise<AttemptEnd> {
    while (this.#needsRenewal) await this.#awaitRenewal();
    if (!this.#mayGoOn) return rollBack(transaction).then(() => INTERRUPTED);
    const { end, stillRunning } = await this.#runFunction(transaction, args);
    if (end.kind === 'returned' && !isOutcome(end.value)) return this.#commit(transaction, end);
    // After a rollback, the later statements of an abandoned function would run outside its transaction.
    if (stillRunning === undefined) await rollBack(transaction);
    else void stillRunning.then(() => rollBack(transaction));
    return end.kind === 'timed-out' ? { ...end, late: undefined } : end;
  }

  async #runFunction(
    transaction: Transaction,
    [run, ...rest]: StartArguments,
  ): Promise<{ readonly end: AttemptEnd; readonly stillRunning: Promise<unknown> | undefined }> {
    const { tx } = transaction;
    this.#host.deps.effectStores.transactionMonitor.watch(transaction);
    let running: Promise<unknown> | undefined;
    const abort = (): void => transaction.abort?.();
    const runWithTransaction = (context: RunningStep): Promise<unknown> => {
      context.signal.addEventListener('abort', abort);
      const result = runWithTx(tx, () => run(Object.assign(context, { tx }))).finally(() => {
        context.signal.removeEventListener('abort', abort);
        running = undefined;
      });
      running = result.catch(() => undefined);
      return result;
    };
    const end = await new Promise<AttemptEnd>((resolve) => {
      this.#functionRun = new StepRun(this.#command, this.#host.deps.clock, { ...this.#host, onEnd: resolve });
      this.#functionRun.start(runWithTransaction, ...rest);
    });
    if (end.kind === 'returned') while (this.#needsRenewal) await this.#awaitRenewal();
    return { end: end.kind === 'returned' && !this.#mayGoOn ? INTERRUPTED : end, stillRunning: running };
  }

  async #commit(transaction: Transaction, end: Extract<AttemptEnd, { kind: 'returned' }>): Promise<AttemptEnd> {
    const { effectStores } = this.#host.deps;
    let result: StoredResult | undefined;
    let outcome: RecordedOutcome | undefined;
    try {
      result = toStoredResult(this.#command, end);
      const { messages = [] } = end;
      outcome = effectStores.toOutcome({
        ...result,
        ...(this.chunks.length > 0 && { chunks: this.chunks }),
        ...(messages.length > 0 && { messages }),
      });
      await effectStores.commit(this.#store, transaction, outcome);
      return end;
    } catch (error) {
      await rollBack(transaction);
      // The result cannot be stored, so it blocks the workflow as that of any step does.
      if (result === undefined) return end;
      return outcome === undefined ? { kind: 'threw', error } : this.#endAfterFailedCommit(toError(error));
    }
  }

  #endAfterFailedCommit(error: Error): AttemptEnd {
    const code = error instanceof PulseworkError ? error.code : '';
    if (!code.startsWith('STORE_') || code === 'STORE_COMMIT_UNKNOWN') return this.#endInDoubt(error);
    return code === 'STORE_UNREACHABLE' ? this.#endWithOutage(error) : { kind: 'threw', error };
  }
}

function returned({ value, messages }: StoredResult, isShared?: true): AttemptEnd {
  return { kind: 'returned', value: fromStoredValue(value), messages, isShared };
}

async function rollBack(transaction: Transaction): Promise<void> {
  try {
    await transaction.rollback();
  } catch {
    // A custom store may break its contract. The attempt must still end.
  }
}
