// Tells an effect store whether a statement comes from a handler or step that is still running, or from code that one
// has left behind.
import { AsyncLocalStorage } from 'node:async_hooks';

interface TransactionRun {
  /** Undefined once the handler or step has ended. */
  tx: object | undefined;
}

const currentRun: AsyncLocalStorage<TransactionRun> = new AsyncLocalStorage();

/** Calls a handler or a step's function, which has been given `tx`. */
export async function runWithTx<T>(tx: object, work: () => T): Promise<Awaited<T>> {
  const run: TransactionRun = { tx };
  try {
    return await currentRun.run(run, work);
  } finally {
    run.tx = undefined;
  }
}

/** The `tx` of the handler or step that has made the current call. Undefined if there is none, or it has ended. */
export function txOfRunningCaller(): object | undefined {
  return currentRun.getStore()?.tx;
}

/** False for a call that no handler or step with a `tx` has caused, such as that of an HTTP route or a shared timer. */
export function isCallerFromTransaction(): boolean {
  return currentRun.getStore() !== undefined;
}
