// Begins, commits and aborts transactions, for `runtime.transaction()` and for transactional handlers. The callers decide
// when to retry.
import { TransportError, toError, type ErrorCode } from '../../core/base/errors.js';
import type { TransactionCall } from '../../ports/telemetry.js';
import type { Transaction } from '../../ports/transaction.js';
import type { Transport } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';

export const TRANSACTION_CALL_DESCRIPTIONS: Readonly<Record<TransactionCall, string>> = {
  begin: 'beginning a transaction',
  commit: 'committing a transaction',
  abort: 'aborting a transaction',
};

/** On the first commit these codes mean aborted. On a retry they only mean that the transaction has ended. */
const NOT_COMMITTED_CODES: readonly ErrorCode[] = ['TRANSACTION_ABORTED', 'TRANSACTION_ENDED'];

/** Wraps each request to the coordinator, for telemetry. */
export type ObserveTransactionCall = <T>(call: TransactionCall, send: () => Promise<T>) => Promise<T>;

const unobserved: ObserveTransactionCall = (_, send) => send();

export class TransactionRunner {
  readonly #transport: Transport;
  readonly #calls: TimedCalls;

  constructor(transport: Transport, calls: TimedCalls) {
    this.#transport = transport;
    this.#calls = calls;
  }

  /** Aborts a transaction that begins after the call timeout, so that consumers do not wait for it. */
  begin(timeoutMs: number, scalable: boolean, observe: ObserveTransactionCall = unobserved): Promise<Transaction> {
    const transport = this.#transport;
    const begin = (): Promise<Transaction> => {
      if (transport.newTransaction === undefined || !transport.capabilities.has('transactions')) {
        throw new TransportError('NOT_SUPPORTED', `the ${transport.name} transport does not support transactions`, {
          retriable: false,
        });
      }
      return transport.newTransaction({ timeoutMs, ...(scalable && { scalable }) });
    };
    return observe('begin', () =>
      this.#calls.acquire(TRANSACTION_CALL_DESCRIPTIONS.begin, begin, (late) => late.abort()),
    );
  }

  /**
   * Commits or aborts, and never rejects. If an abort fails, the broker aborts the transaction when it times out.
   * @returns the error, unless the transaction is known to have ended as requested.
   */
  async end(
    call: 'commit' | 'abort',
    transaction: Transaction,
    observe: ObserveTransactionCall = unobserved,
  ): Promise<Error | undefined> {
    const hasEnded = (): boolean => transaction.state === (call === 'commit' ? 'committed' : 'aborted');
    // The members of a group retry separately, so another one may have ended the transaction.
    if (hasEnded()) return undefined;
    try {
      await observe(call, () => this.#calls.run(TRANSACTION_CALL_DESCRIPTIONS[call], () => transaction[call]()));
      return undefined;
    } catch (error) {
      // Only the response may have been lost.
      return hasEnded() ? undefined : toError(error);
    }
  }
}

/**
 * Decides what the error of a commit says about the transaction. Only an `unconfirmed` commit is worth repeating.
 * @param isRetry whether an earlier commit of the transaction was unconfirmed.
 */
export function classifyCommitFailure(error: Error, isRetry: boolean): 'unconfirmed' | 'aborted' | 'unknown' {
  if (!isNonRetriable(error)) return 'unconfirmed';
  return !isRetry && NOT_COMMITTED_CODES.includes(error.code) ? 'aborted' : 'unknown';
}

/** Whether a retry cannot help. */
export function isNonRetriable(error: Error): error is TransportError {
  return error instanceof TransportError && !error.retriable;
}
