// Opens a workflow store under the runtime's call timeout. A drain cancels the wait.
import { PulseworkError } from '../core/base/errors.js';
import type { WorkflowStore } from '../ports/workflow-store.js';
import { PortCalls } from '../runtime/base/port-calls.js';
import { internalsOf, type Runtime } from '../runtime/runtime.js';

/** @throws PulseworkError CALL_TIMED_OUT, ILLEGAL_STATE, or the store's error */
export async function openStore(runtime: Runtime, store: WorkflowStore): Promise<void> {
  let calls: PortCalls | undefined;
  const cancel = (): void => calls?.close();
  const opening = store.open();
  opening.catch(() => undefined);
  try {
    // An extension without handlers provides the runtime's clock and reports its shutdown.
    await internalsOf(runtime).extend(({ options, stalls }) => {
      calls = new PortCalls(options.clock, options.callTimeoutMs, stalls);
      const stop = async (): Promise<void> => cancel();
      return { handlers: [], start: () => undefined, drain: stop, close: stop, interrupt: cancel, destroy: cancel };
    });
    await calls?.run(`opening the workflow store "${store.name}"`, () => opening);
  } catch (error) {
    // The store may still open later.
    opening.then(() => store.close()).catch(() => undefined);
    if (calls?.closed !== true) throw error;
    throw new PulseworkError('ILLEGAL_STATE', 'the runtime began to shut down while the workflow store was opening');
  } finally {
    cancel();
  }
}
