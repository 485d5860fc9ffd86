// Client transactions on the embedded broker. Participants need no registration, and commits are idempotent (T-35,
// T-36).
import type { Clock } from '../../ports/clock.js';
import type { BrokerTransactions } from '../../broker/transactions/broker-transactions.js';
import { ConflictingEndError, isEnded } from '../../broker/transactions/transaction-errors.js';
import { OpenTransaction, type CoordinatorCalls } from '../../transactions/open-transaction.js';

export interface BeginParts {
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Called once when the transaction ends. */
  readonly forget: (ended: OpenTransaction) => void;
}

/** @throws TransportError BROKER_ERROR (retriable), ALREADY_CLOSED. */
export async function beginOn(transactions: BrokerTransactions, parts: BeginParts): Promise<OpenTransaction> {
  const { clock, timeoutMs } = parts;
  // Set the deadline first, so that the transaction times out on the client before it does on the broker.
  const deadlineMs = clock.now() + timeoutMs;
  const id = await transactions.begin({ timeoutMs });
  return new OpenTransaction({
    ...parts,
    id,
    coordinator: coordinatorCalls(transactions),
    place: transactions.place,
    deadlineMs,
  });
}

function coordinatorCalls(transactions: BrokerTransactions): CoordinatorCalls {
  return {
    addPartition: () => Promise.resolve(),
    addSubscription: () => Promise.resolve(),
    commit: (id) => transactions.end(id, 'commit'),
    // An unknown transaction counts as aborted. Report it if a commit that appeared to fail actually succeeded.
    abort: async (id) => {
      try {
        await transactions.end(id, 'abort');
      } catch (error) {
        if (!isEnded(error) || (error instanceof ConflictingEndError && error.state === 'COMMITTED')) throw error;
      }
    },
  };
}
