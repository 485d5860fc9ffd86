// Replays the runs of one version, without performing a command or writing anything.
import type { WorkflowSnapshot } from '../../../ports/workflow-store.js';
import type { RunnableWorkflow } from '../../../workflow/define/runnable-workflow.js';
import type { Execution, ExecutionDependencies } from '../../../workflow/replay/execution.js';
import { applyPendingEvents, replaySnapshot, type DryRunDependencies } from '../../../workflow/worker/dry-replay.js';

export type ReplayDependencies = ExecutionDependencies & Pick<DryRunDependencies, 'clock' | 'random'>;

export interface Replayer {
  readonly workflow: RunnableWorkflow;
  /** @param replaceInput replaces the input on its way to the code */
  replay(snapshot: WorkflowSnapshot, replaceInput?: (input: unknown) => unknown): Promise<ReplayedRun>;
}

export interface ReplayedRun {
  readonly execution: Execution;
  /** Gives the code the events of its inbox that it waits for. No time passes. */
  readonly applyPending: () => Promise<void>;
}

export function createReplayer(workflow: RunnableWorkflow, deps: ReplayDependencies): Replayer {
  return {
    workflow,
    async replay(snapshot, replaceInput) {
      const method: RunnableWorkflow['method'] = async () => {
        const run = await workflow.method();
        return (flow, input) => run(flow, replaceInput?.(input) as never);
      };
      const own = replaceInput === undefined ? workflow : { ...workflow, method };
      const { execution, inbox } = await replaySnapshot(own, snapshot, deps, snapshot.record.runStartedMs);
      const clock = Object.create(deps.clock, { now: { value: () => execution.nowMs } }) as ReplayDependencies['clock'];
      return { execution, applyPending: () => applyPendingEvents(execution, inbox, { ...deps, clock }) };
    },
  };
}
