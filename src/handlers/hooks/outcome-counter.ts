// Counts the outcomes of one handler. Unlike plugins and telemetry, it builds no report per message.
import type { Outcome } from '../../core/outcome/outcome.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';

/** A `deferred` run used no attempt. A `failed` message was dead-lettered, dropped or blocked. */
export type CountedOutcome = 'succeeded' | 'skipped' | 'deferred' | 'retried' | 'failed';
export type OutcomeCounts = Readonly<Record<CountedOutcome, number>>;

export const ZERO_OUTCOME_COUNTS: OutcomeCounts = { succeeded: 0, skipped: 0, deferred: 0, retried: 0, failed: 0 };

/** Called for every message, so its methods must be cheap and must not throw. */
export interface RunListener {
  /** @returns the value to pass to `onRunEnded`. */
  onRunStarted(): number;
  onRunEnded(startedMs: number): void;
  onSettled(record: DeliveryRecord, outcome: Outcome, counted: CountedOutcome): void;
}

export class OutcomeCounter {
  listener: RunListener | undefined = undefined;
  readonly #counts: Record<CountedOutcome, number> = { ...ZERO_OUTCOME_COUNTS };

  /** Since the handler started. */
  counts(): OutcomeCounts {
    return { ...this.#counts };
  }

  recordSettlement(record: DeliveryRecord, pending: PendingSettlement): void {
    const counted = toCountedOutcome(pending);
    this.#counts[counted] += 1;
    this.listener?.onSettled(record, pending.outcome, counted);
  }
}

function toCountedOutcome({ outcome, settlement }: PendingSettlement): CountedOutcome {
  if (settlement.kind === 'acknowledge') return outcome.kind === 'skip' ? 'skipped' : 'succeeded';
  if (settlement.kind === 'redeliver') return settlement.spendsAttempt ? 'retried' : 'deferred';
  return settlement.kind === 'leave' ? 'deferred' : 'failed';
}
