// Compares the charges of cancelled remote steps with their histories and with the warnings of the workers.
import type pg from 'pg';
import { entriesOfKind } from '../../../src/core/formats/decoded-entry.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { GAVE_UP, type Place } from './workload.js';

export interface Deposit {
  readonly order: number;
  readonly status: string | undefined;
  /** The idempotency key of each charge that has no refund. */
  readonly keptKeys: readonly string[];
  readonly hasReceipt: boolean;
  /** A request has timed out after the cancellation, and was sent again. */
  readonly hasAskedAgain: boolean;
  /** A worker has recorded a receipt as the failure of an attempt. */
  readonly hasMisreadReceipt: boolean;
}

export async function readDeposits(pool: pg.Pool, { name }: Place, orders: readonly number[]): Promise<Deposit[]> {
  const store = postgresWorkflowStore({ pool, schema: name });
  const deposits: Deposit[] = [];
  await store.open();
  for (const order of orders) {
    const run = await store.read({ name: 'deposit', id: String(order) });
    const journal = run?.journal ?? [];
    const afterCancellation = journal.slice(journal.findIndex(({ kind }) => kind === 'cancelled'));
    const kept = `SELECT key FROM ${name}_deposits WHERE id = $1 AND NOT is_refunded`;
    deposits.push({
      order,
      status: run?.record.status,
      keptKeys: (await pool.query<{ key: string }>(kept, [order])).rows.map(({ key }) => key),
      hasReceipt: entriesOfKind(journal, 'receipt').length > 0,
      hasAskedAgain: afterCancellation.some(({ kind }) => kind === 'attempt-failed'),
      hasMisreadReceipt: JSON.stringify(journal).includes('the handler has begun'),
    });
  }
  await store.close();
  return deposits;
}

/**
 * A charge may stay only if a worker has named its key, and only for a step without a receipt.
 * @param told the output of all workers
 */
export function checkDeposits(deposits: readonly Deposit[], told: readonly string[]): string[] {
  return deposits.flatMap(({ order, status, keptKeys, hasReceipt, hasMisreadReceipt }) => {
    if (hasMisreadReceipt) return `deposit ${order} has taken a receipt for a failure`;
    if (status !== 'cancelled') return `deposit ${order} is ${status}`;
    const lost = keptKeys.filter((key) => hasReceipt || !told.includes(`${GAVE_UP} ${key}`));
    return lost.map((key) => `the charge ${key} has no refund`);
  });
}
