// One worker on a memory store in virtual time, which stops after the test.
import { memoryWorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import { NO_SCANS, withOutage } from './fleet-tools.js';
import { VirtualFleet } from './virtual-fleet.js';

export async function oneWorker(definitions: WorkflowsOptions['definitions'], options: Partial<WorkflowsOptions> = {}) {
  const store = memoryWorkflowStore();
  const outage = withOutage(store);
  const fleet = new VirtualFleet(() => outage.store);
  onTestFinished(() => ((outage.isDown = false), fleet.stopWorkers()));
  const runtime = await fleet.runtime();
  const workflows = await fleet.worker(definitions, { ...NO_SCANS, runtime, ...options });
  /** Advances time during a call. @returns its result, or the text of its error */
  const outcomeOf = async (call: Promise<unknown>, ms = 100) =>
    (await Promise.all([call.catch(String), fleet.advanceBy(ms)]))[0];
  const start = async (name: string, id: string, input: unknown = null) => {
    const handle = await workflows.start(name, { id, input });
    await fleet.advanceBy(100);
    return handle;
  };
  return { store, outage, fleet, runtime, workflows, outcomeOf, start };
}
