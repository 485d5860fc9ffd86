// Aborts timed-out transactions, repeats missed notifications and deletes obsolete records (T-37). Concurrent sweeps
// are safe, because only one wins each write and notifications are idempotent.
import { hasTransactionEndedCode } from './transaction-errors.js';
import {
  settleAllOrThrow,
  endTransaction,
  notifyParticipants,
  type EndTransactionDependencies,
} from './transaction-ending.js';
import { parseTransactionKey, type FinalState } from './txn-paths.js';
import type { StoredHeader } from './txn-metadata-store.js';

export interface SweepDependencies extends EndTransactionDependencies {
  /** When true, the sweep stops early and leaves the remaining work to a later sweep. */
  readonly isClosed: () => boolean;
}

/** The number of records processed at a time. */
const PAGE_SIZE = 500;

/** Aborts open transactions that are past their deadline. A concurrent commit may win. */
export async function abortTimedOutTransactions(deps: SweepDependencies): Promise<void> {
  const nowMs = deps.clock.now();
  for (;;) {
    const overdue = await deps.store.openPastDeadline(nowMs, PAGE_SIZE);
    await settleAllOrThrow(overdue.map(({ transaction }) => abortUnlessEnded(deps, transaction)));
    if (overdue.length < PAGE_SIZE || deps.isClosed()) return;
  }
}

/** Aborts all open transactions. Use only when their clients are known to be gone. */
export async function abortOpenTransactions(deps: SweepDependencies): Promise<void> {
  for (;;) {
    const open = await deps.store.open(PAGE_SIZE);
    await settleAllOrThrow(open.map(({ transaction }) => abortUnlessEnded(deps, transaction)));
    if (open.length < PAGE_SIZE || deps.isClosed()) return;
  }
}

async function abortUnlessEnded(deps: SweepDependencies, transaction: string): Promise<void> {
  try {
    await endTransaction(deps, parseTransactionKey(transaction), 'ABORTED');
  } catch (error) {
    if (!hasTransactionEndedCode(error)) throw error;
  }
}

/**
 * Notifies the participants of ended transactions again, then deletes expired headers that have no operations, then
 * deletes expired events. This order never deletes a record that is still needed.
 */
export async function cleanUpEndedTransactions(deps: SweepDependencies, retentionMs: number): Promise<void> {
  const untilMs = deps.clock.now() - retentionMs;
  await resendOutcomes(deps);
  // Nothing can have ended by then.
  if (untilMs < 0) return;
  await deleteHeaders(deps, 'COMMITTED', untilMs);
  await deleteHeaders(deps, 'ABORTED', untilMs);
  await deleteEvents(deps, untilMs);
}

/**
 * Notifies participants that still have operations of an ended transaction. This happens if the event was lost,
 * applying the outcome failed, or the operation was appended late. A missing header means ABORTED (T-38).
 */
async function resendOutcomes(deps: SweepDependencies): Promise<void> {
  const { store } = deps;
  let transaction = await store.nextWithOps();
  while (transaction !== undefined && !deps.isClosed()) {
    const state = (await store.readHeader(transaction))?.header.state ?? 'ABORTED';
    if (state !== 'OPEN') await notifyParticipants(deps, transaction, state);
    transaction = await store.nextWithOps(transaction);
  }
}

/** Keeps a header as long as it has operations. Each collection notifies their participants again. */
async function deleteHeaders(
  { store, isClosed }: SweepDependencies,
  state: FinalState,
  untilMs: number,
): Promise<void> {
  let after: StoredHeader | undefined;
  do {
    const ended = await store.ended({ state, untilMs, limit: PAGE_SIZE, after });
    await settleAllOrThrow(
      ended.map(async (header) => (await store.hasOps(header.transaction)) || store.deleteHeader(header)),
    );
    after = ended.length < PAGE_SIZE ? undefined : ended.at(-1);
  } while (after !== undefined && !isClosed());
}

async function deleteEvents({ store, isClosed }: SweepDependencies, untilMs: number): Promise<void> {
  for (;;) {
    const events = await store.eventsUntil(untilMs, PAGE_SIZE);
    await settleAllOrThrow(events.map((path) => store.deleteEvent(path)));
    if (events.length < PAGE_SIZE || isClosed()) return;
  }
}
