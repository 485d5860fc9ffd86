// Records each attempt in the AttemptStore before it starts, so that the count survives a crash. A message that may
// have caused a crash runs alone, except that a batch handler first reruns its batches once.
import { isPromise } from '../../core/base/async/is-promise.js';
import { toError } from '../../core/base/errors.js';
import { processCrashedOutcome, type Outcome } from '../../core/outcome/outcome.js';
import { attemptKey } from '../../core/formats/attempt-records.js';
import type { AttemptRecord, AttemptStore } from '../../ports/attempt-store.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { OperationStalls } from '../../ports/operation-stalls.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { rerunsInBatches } from './crash-reruns.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { POSTPONED_DISPOSITION, type Disposition } from '../state/disposition.js';
import { crashIsolationGateOf, type RunPermit, type CrashIsolationGate } from './crash-suspects.js';

const STORE_DESCRIPTION = 'the attempt store';
/** Retry interval for a failing store. Handlers cannot run until it recovers. */
export const STORE_RETRY_DELAY_MS = 5_000;
/** How long the reruns after a crash may stop unrelated messages. */
const MAX_ISOLATION_WAIT_MS = 10_000;
const UNSUSPECTED_GROUP = '';

export interface AttemptRecorderOptions {
  readonly store: AttemptStore;
  readonly plan: HandlerPlan;
  readonly calls: TimedCalls;
  readonly stalls: OperationStalls;
  readonly isolationStalls: OperationStalls;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Pick<TelemetryHost, 'messageLogger'>;
  readonly gate: { mayStart(record: DeliveryRecord): boolean };
}

export interface AttemptStartDecision {
  /** Set if the handler must not run now. */
  readonly postponement?: Disposition | undefined;
  /** Settled instead of running the handler, because the message has crashed the worker and has no attempts left. */
  readonly outcomeInsteadOfRun?: Outcome;
  /** Call after the settlement. Await the result if it is a promise. */
  readonly recordAttemptEnd?: (disposition: Disposition) => Promise<void> | undefined;
}

export class AttemptRecorder {
  readonly #options: AttemptRecorderOptions;
  readonly #crashSuspectGate: CrashIsolationGate;
  /** The store counts their first attempt in advance, although an outage, a deferral or a reconnect does not use it. */
  readonly #batchRerunKeys: Set<string> = new Set();

  constructor(options: AttemptRecorderOptions) {
    this.#options = options;
    this.#crashSuspectGate = crashIsolationGateOf(options.store);
  }

  /** Resolves once no suspect is running and the attempt is recorded. */
  async begin(record: DeliveryRecord): Promise<AttemptStartDecision> {
    const { store, plan, clock } = this.#options;
    const key = this.#attemptKeyOf(record);
    let known: AttemptRecord | undefined;
    try {
      const found = store.find(key);
      known = isPromise(found)
        ? await this.#options.calls.run('reading an attempt', () => found, STORE_DESCRIPTION)
        : found;
      this.#options.stalls.clear('find');
    } catch (error) {
      return this.#onStoreFailed(record, 'find', error);
    }
    if (known !== undefined) {
      const { attempts, notBeforeMs = 0, deaths } = known;
      if (attempts > 1 || !this.#batchRerunKeys.has(key)) record.restoreAttempts(attempts);
      const waitMs = notBeforeMs - clock.now();
      if (waitMs > 0) return { postponement: { kind: 'delayed', delayMs: waitMs, outage: undefined } };
      if (deaths > 0 && attempts >= plan.policy.maxDeliveries) {
        return {
          outcomeInsteadOfRun: processCrashedOutcome(attempts, deaths),
          recordAttemptEnd: (disposition) => void this.recordEnd(record, disposition),
        };
      }
    }
    return this.#recordStart(record, key, known);
  }

  /** Resets the attempt count of a message that an operator released. */
  resetAttempts(record: DeliveryRecord): Promise<void> {
    return this.recordEnd(record, { kind: 'settled' });
  }

  #acquirePermit(record: DeliveryRecord, known: AttemptRecord | undefined): Promise<RunPermit> {
    const { clock, isolationStalls } = this.#options;
    return new Promise((resolve) => {
      const wait: { isOver: boolean; timer?: Timer } = { isOver: false };
      const onAdmitted = (permit: RunPermit): void => {
        wait.isOver = true;
        wait.timer?.cancel();
        isolationStalls.removeWaiter(wait);
        resolve(permit);
      };
      this.#crashSuspectGate.requestPermit(known?.suspect ?? false, onAdmitted, this.#groupOf(record, known));
      if (wait.isOver) return;
      wait.timer = clock.setTimer(MAX_ISOLATION_WAIT_MS, () => {
        const error = new Error('messages wait while those that were in flight at a crash are retried one at a time');
        isolationStalls.addWaiter(wait, { name: 'crash isolation', error });
        this.#crashSuspectGate.relax();
      });
    });
  }

  /** See `CrashIsolationGate.requestPermit`. */
  #groupOf({ attempt }: DeliveryRecord, known: AttemptRecord | undefined): string | undefined {
    const { name, batch, policy } = this.#options.plan;
    // The later messages of a batch handler are already in progress, and must not overtake its suspects.
    if (known?.suspect !== true) return batch === undefined ? UNSUSPECTED_GROUP : name;
    // Another message's crash may cost a suspect one isolated attempt, but never a second one or its last.
    return known.deaths > 0 || attempt >= policy.maxDeliveries ? undefined : name;
  }

  async #recordStart(
    record: DeliveryRecord,
    key: string,
    known: AttemptRecord | undefined,
  ): Promise<AttemptStartDecision> {
    const { store, calls, stalls, gate, clock, plan } = this.#options;
    const isSuspect = known?.suspect === true;
    const isBatchRerun = isSuspect && record.attempt === 1 && rerunsInBatches(plan);
    const alone = isSuspect && !isBatchRerun;
    // No other message can join its batch, so it must not wait for one.
    if (alone) record.limitBatchSize(1);
    const permit = await this.#acquirePermit(record, alone ? known : undefined);
    if (!gate.mayStart(record)) {
      permit.release();
      return { postponement: POSTPONED_DISPOSITION };
    }
    // The rerun is recorded as already used, so that the message runs alone after a second crash.
    const attempt = record.attempt + (isBatchRerun ? 1 : 0);
    if (isBatchRerun) this.#batchRerunKeys.add(key);
    try {
      await calls.run('recording an attempt', () => store.begin(key, { attempt, alone }), STORE_DESCRIPTION);
      stalls.clear('begin');
    } catch (error) {
      permit.release();
      return this.#onStoreFailed(record, 'begin', error);
    }
    record.resetStartTime(clock.now());
    return {
      // A getter, because a pause or a disconnect can occur before the caller resumes.
      get postponement() {
        return gate.mayStart(record) ? undefined : POSTPONED_DISPOSITION;
      },
      recordAttemptEnd: (disposition) => {
        const written = this.recordEnd(record, disposition);
        // Until the end is recorded, a crash caused by another message would be blamed on this one.
        if (alone) return written.finally(() => permit.release());
        permit.release();
        return undefined;
      },
    };
  }

  /** The handler must not run unrecorded, because a crash would not be counted. */
  #onStoreFailed(record: DeliveryRecord, call: 'find' | 'begin', error: unknown): AttemptStartDecision {
    const { logger, telemetry, plan, store, stalls } = this.#options;
    stalls.failed(call, toError(error));
    const log = telemetry.messageLogger(logger, plan.name, record);
    log.error('the attempt store failed; the message waits until its attempt can be recorded', {
      store: store.name,
      againInMs: STORE_RETRY_DELAY_MS,
      error: toError(error),
    });
    return { postponement: { kind: 'delayed', delayMs: STORE_RETRY_DELAY_MS, outage: undefined } };
  }

  /** Records the result of a run or settlement. Never rejects. */
  async recordEnd(record: DeliveryRecord, disposition: Disposition): Promise<void> {
    const { store, logger, telemetry, plan, calls } = this.#options;
    const key = this.#attemptKeyOf(record);
    const attempts = attemptsUsed(record, disposition);
    if (attempts > 0 || disposition.kind === 'settled') this.#batchRerunKeys.delete(key);
    const waits = disposition.kind === 'nacked' || disposition.kind === 'delayed';
    const notBeforeMs = waits && Number.isFinite(record.dueMs) && record.dueMs > 0 ? record.dueMs : undefined;
    try {
      const end = { attempts: attempts, notBeforeMs };
      await calls.run(
        'recording the end of an attempt',
        () => (disposition.kind === 'settled' ? store.delete(key) : store.end(key, end)),
        STORE_DESCRIPTION,
      );
    } catch (error) {
      // The record stays open. After a crash, the message is suspected and runs alone once.
      const log = telemetry.messageLogger(logger, plan.name, record);
      log.warn('the end of an attempt could not be recorded', { store: store.name, error: toError(error) });
    }
  }

  #attemptKeyOf({ originTopic, originId }: DeliveryRecord): string {
    return attemptKey(originTopic, this.#options.plan.spec.subscription, originId);
  }
}

function attemptsUsed(record: DeliveryRecord, disposition: Disposition): number {
  if (disposition.kind === 'republished') return disposition.attempts;
  // `fatal` counts as an attempt only here, because the next process receives the same message first.
  const isFatal = disposition.kind === 'left-unacked' && disposition.fatal !== undefined;
  return isFatal ? record.attempt : record.attempt - 1;
}
