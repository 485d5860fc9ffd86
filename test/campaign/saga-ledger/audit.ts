// Compares the ledger with the outcomes of the runs. It reads no history.
import type { WorkflowRecord } from 'pulsework/workflow';
import { hasEnded } from '../../../src/core/formats/workflow-journal.js';
import type { Ledger, Payment, Violation } from './ledger.js';
import type { EffectIds, SagaInput } from './workflows.js';

export type Verdict = 'kept' | 'undone' | 'left to a stuck run' | 'leaked' | 'kept but refunded' | 'refunded twice';

export const orderIdOf = (record: WorkflowRecord): string => (record.input as SagaInput).orderId;

/** The runs that have not ended, although no run of their order is stuck. No alert tells the operator of them. */
export function runsThatWaitUnseen(records: readonly WorkflowRecord[]): readonly WorkflowRecord[] {
  const stuckOrders = ordersWithStuckRun(records);
  return records.filter((record) => !hasEnded(record.status) && !stuckOrders.has(orderIdOf(record)));
}

export function judgePayments(ledger: Ledger, records: readonly WorkflowRecord[]): ReadonlyMap<Payment, Verdict> {
  // The payments of a child are kept only if its parent passes them on.
  const kept = new Set(records.filter(({ parent }) => parent === undefined).flatMap(effectsLeftBy));
  const mayBeKept = new Set(records.filter(isAbandonedChild).flatMap(effectsLeftBy));
  const stuckOrders = ordersWithStuckRun(records);

  function judge({ key, orderId, refunds }: Payment): Verdict {
    if (refunds.size > 1) return 'refunded twice';
    if (refunds.size === 1) return kept.has(key) ? 'kept but refunded' : 'undone';
    if (kept.has(key) || mayBeKept.has(key)) return 'kept';
    return stuckOrders.has(orderId) ? 'left to a stuck run' : 'leaked';
  }

  return new Map([...ledger.payments.values()].map((payment) => [payment, judge(payment)]));
}

export function violationsOf(verdicts: ReadonlyMap<Payment, Verdict>): Violation[] {
  return [...verdicts].flatMap(([{ orderId, step }, verdict]): Violation[] => {
    const text = `the payment of ${step} is ${verdict}`;
    if (verdict === 'leaked') return [{ orderId, kind: 'leak', text }];
    return verdict === 'kept but refunded' || verdict === 'refunded twice' ? [{ orderId, kind: 'fault', text }] : [];
  });
}

/** The effects that a workflow no longer undoes itself. A run that has continued as new counts as completed. */
export function effectsLeftBy({
  status,
  input,
  result,
}: Pick<WorkflowRecord, 'status' | 'input' | 'result'>): EffectIds {
  return status === 'completed' ? (result as EffectIds) : (input as SagaInput).carried;
}

/**
 * An explicit `graceMs` ends the wait for a child without `compensate`. That child still undoes its current run, but
 * nobody is asked about its runs that have continued as new.
 */
function isAbandonedChild({ status, input }: WorkflowRecord): boolean {
  return status === 'cancelled' && (input as SagaInput).mayBeAbandoned === true;
}

function ordersWithStuckRun(records: readonly WorkflowRecord[]): ReadonlySet<string> {
  return new Set(records.filter(({ status }) => status === 'stuck').map(orderIdOf));
}
