// Replays the runs of one version, without performing a command or writing anything.
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { ExtendedFlow } from '../../../../workflow/define/definition.js';
import type { RunnableWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import type { Execution, ExecutionDependencies } from '../../../../workflow/execution/execution.js';
import { applyPendingEvents, replaySnapshot, type DryRunDependencies } from '../../../../workflow/worker/dry-replay.js';

export type ReplayDependencies = ExecutionDependencies & Pick<DryRunDependencies, 'clock' | 'random'>;

/** Replace the arguments of the workflow method in a trial. */
export interface Replacements {
  readonly flow?: (flow: ExtendedFlow) => ExtendedFlow;
  readonly input?: (input: unknown) => unknown;
}

export interface Replayer {
  readonly workflow: RunnableWorkflow;
  replay(snapshot: WorkflowSnapshot, replace?: Replacements): Promise<ReplayedRun>;
}

export interface ReplayedRun {
  readonly execution: Execution;
  /** Gives the code the events of its inbox that it waits for. No time passes. */
  readonly applyPending: () => Promise<void>;
}

export function createReplayer(workflow: RunnableWorkflow, deps: ReplayDependencies): Replayer {
  return {
    workflow,
    async replay(snapshot, replace) {
      const method: RunnableWorkflow['method'] = async () => {
        const run = await workflow.method();
        return (flow, input) =>
          run(replace?.flow?.(flow) ?? flow, replace?.input === undefined ? input : (replace.input(input) as never));
      };
      const own = replace === undefined ? workflow : { ...workflow, method };
      const { execution, inbox } = await replaySnapshot(own, snapshot, deps, snapshot.record.runStartedMs);
      const clock = Object.create(deps.clock, { now: { value: () => execution.nowMs } }) as ReplayDependencies['clock'];
      return { execution, applyPending: () => applyPendingEvents(execution, inbox, { ...deps, clock }) };
    },
  };
}
