// Starts a workflow whose steps and compensations write to a ledger, for tests in virtual time.
import {
  defineWorkflow,
  type RunningStep,
  type ExtendedFlow,
  type WorkflowDefinition,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { z } from 'zod';
import { NO_SCANS } from './fleet-tools.js';
import type { VirtualFleet } from './virtual-fleet.js';

/** A step that takes `ms`, ignores its abort signal, has a compensation and returns its name. A stop aborts it at once. */
export type Work = (name: string, ms?: number) => Promise<string>;

interface Setup extends Partial<Pick<WorkflowOptions, 'timeoutMs' | 'limits' | 'signals' | 'updates'>> {
  readonly others?: readonly WorkflowDefinition[];
}

export async function startWithLedger(
  fleet: VirtualFleet,
  run: (flow: ExtendedFlow, work: Work, input: unknown) => Promise<unknown>,
  { others = [], ...options }: Setup = {},
) {
  const ledger: string[] = [];
  const work = (flow: ExtendedFlow, name: string, ms = 0): Promise<string> => {
    const attempt = async ({ signal }: RunningStep): Promise<string> => {
      await fleet.pause(ms);
      ledger.push(signal.aborted ? `aborted ${name}` : name);
      return name;
    };
    return flow.step(name, attempt, { onCancel: 'stop', compensate: () => void ledger.push(`undo ${name}`) });
  };
  const main = defineWorkflow({
    ...options,
    name: 'main',
    version: 1,
    input: z.any(),
    run: (flow, input) => run(flow, work.bind(undefined, flow), input),
  });
  const workflows = await fleet.worker([main, ...others], NO_SCANS);
  const handle = await workflows.start('main', { id: '1', input: null });
  await fleet.advanceBy(0);
  /** Advances the time, and returns the status followed by the ledger. */
  const after = async (ms: number) => {
    await fleet.advanceBy(ms);
    return [(await handle.describe())?.status, ...ledger];
  };
  return { workflows, handle, ledger, after, result: async () => (await handle.describe())?.result };
}

export function codeOf(error: unknown): unknown {
  return (error as { readonly code?: unknown }).code;
}
