// Records each attempt in the AttemptStore before it starts, so that the count survives a crash. A message that may
// have caused a crash runs alone.
import { attemptKey } from '../../core/records/attempt-records.js';
import { toError } from '../../core/base/errors.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { processDied } from '../../core/outcome/outcome.js';
import type { AttemptRecord, AttemptStore } from '../../ports/attempt-store.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { OperationStalls } from '../base/operation-stalls.js';
import type { PortCalls } from '../base/port-calls.js';
import type { Disposition } from '../settle/settler.js';
import { NOT_NOW } from '../settle/settler.js';
import type { Pass, SuspectGate } from './crash-suspects.js';
import { gateOf } from './crash-suspects.js';

/** Retry interval for a failing store. Handlers cannot run until it recovers. */
export const STORE_AGAIN_MS = 5_000;

export interface RecordedRunsOptions {
  readonly store: AttemptStore;
  readonly plan: HandlerPlan;
  readonly calls: PortCalls;
  readonly stalls: OperationStalls;
  readonly clock: Clock;
  readonly logger: Logger;
  /** False during shutdown or a pause, or if the message's connection is lost. */
  readonly mayStart: (record: DeliveryRecord) => boolean;
}

export class RecordedRuns {
  readonly #options: RecordedRunsOptions;
  readonly #gate: SuspectGate;

  constructor(options: RecordedRunsOptions) {
    this.#options = options;
    this.#gate = gateOf(options.store);
  }

  /**
   * Calls `run` once the gate admits the message and the attempt is recorded. Calls `settle` instead if the message has
   * crashed the worker and has no attempts left.
   */
  async run(
    record: DeliveryRecord,
    run: () => Promise<Disposition>,
    settle: (outcome: Outcome) => Promise<Disposition>,
  ): Promise<Disposition> {
    const { store, plan, clock } = this.#options;
    const key = this.#keyOf(record);
    let known: AttemptRecord | undefined;
    try {
      const found = store.find(key);
      known = found instanceof Promise ? await this.#options.calls.run('reading an attempt', () => found) : found;
      this.#options.stalls.clear('find');
    } catch (error) {
      return this.#notRecorded(record, 'find', error);
    }
    if (known !== undefined) {
      const { attempts, notBeforeMs = 0, deaths } = known;
      if (attempts > record.history.failures) record.history = { ...record.history, failures: attempts };
      const waitMs = notBeforeMs - clock.now();
      if (waitMs > 0) return { kind: 'keep', delayMs: waitMs, outage: undefined };
      if (deaths > 0 && attempts >= plan.policy.maxDeliveries)
        return this.ending(record, settle(processDied(attempts, deaths)));
    }
    const suspect = known?.suspect ?? false;
    const pass = await new Promise<Pass>((admitted) => this.#gate.admit(key, suspect, admitted));
    try {
      return this.#options.mayStart(record) ? await this.#runRecorded(record, key, suspect, run) : NOT_NOW;
    } finally {
      pass.leave();
    }
  }

  /** Records the result of a run or settlement. */
  async ending(record: DeliveryRecord, ending: Promise<Disposition>): Promise<Disposition> {
    const disposition = await ending;
    void this.#writeEnd(record, disposition);
    return disposition;
  }

  /** Resets the attempt count of a message that an operator released. */
  forgetAttempts(record: DeliveryRecord): Promise<void> {
    return this.#writeEnd(record, { kind: 'settled' });
  }

  async #runRecorded(
    record: DeliveryRecord,
    key: string,
    alone: boolean,
    run: () => Promise<Disposition>,
  ): Promise<Disposition> {
    const { store, calls } = this.#options;
    try {
      await calls.run('recording an attempt', () => store.begin(key, { attempt: record.attempt, alone }));
      this.#options.stalls.clear('begin');
    } catch (error) {
      return this.#notRecorded(record, 'begin', error);
    }
    const disposition = this.#options.mayStart(record) ? await run() : NOT_NOW;
    const written = this.#writeEnd(record, disposition);
    // Until the end is recorded, a crash caused by another message would be blamed on this one.
    if (alone) await written;
    return disposition;
  }

  /** The handler must not run unrecorded, because a crash would not be counted. */
  #notRecorded(record: DeliveryRecord, call: 'find' | 'begin', error: unknown): Disposition {
    const { logger, plan, store, stalls } = this.#options;
    stalls.failed(call, toError(error));
    const fields = { ...record.lineFields(plan.name), store: store.name, againInMs: STORE_AGAIN_MS };
    logger.error('the attempt store failed; the message waits until its attempt can be recorded', {
      ...fields,
      error: toError(error),
    });
    return { kind: 'keep', delayMs: STORE_AGAIN_MS, outage: undefined };
  }

  async #writeEnd(record: DeliveryRecord, disposition: Disposition): Promise<void> {
    const { store, logger, plan, calls } = this.#options;
    const key = this.#keyOf(record);
    const spent = attemptsSpent(record, disposition);
    const waits = disposition.kind === 'held' || disposition.kind === 'keep';
    const notBeforeMs = waits && Number.isFinite(record.dueMs) && record.dueMs > 0 ? record.dueMs : undefined;
    try {
      const end = { attempts: spent, notBeforeMs };
      await calls.run('recording the end of an attempt', () =>
        disposition.kind === 'settled' ? store.delete(key) : store.end(key, end),
      );
    } catch (error) {
      // The record stays open. After a crash, the message is suspected and runs alone once.
      const fields = { ...record.lineFields(plan.name), store: store.name, error: toError(error) };
      logger.warn('the end of an attempt could not be recorded', fields);
    }
  }

  #keyOf({ originTopic, originId }: DeliveryRecord): string {
    return attemptKey(originTopic, this.#options.plan.spec.subscription, originId);
  }
}

function attemptsSpent(record: DeliveryRecord, disposition: Disposition): number {
  if (disposition.kind === 'republished') return disposition.attempts;
  // `fatal` counts as an attempt only here, because the next process receives the same message first.
  const isFatal = disposition.kind === 'left' && disposition.fatal !== undefined;
  return isFatal ? record.attempt : record.attempt - 1;
}
