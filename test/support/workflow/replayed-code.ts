// Runs workflow code against a journal, without a worker or a store.
import type { ExtendedFlow } from '../../../src/workflow.js';
import type { JournalEntry } from '../../../src/core/formats/workflow-journal.js';
import { systemGlobalGuard } from '../../../src/system/determinism/global-guard.js';
import { Execution } from '../../../src/workflow/execution/execution.js';
import { builtRun } from './built-runs.js';
import { runnableWorkflow } from './worker-parts.js';

export type Code = (flow: ExtendedFlow) => Promise<unknown>;

export const work: Code = (flow) => flow.step('work', () => 1);

export async function replayed(code: Code, journal: readonly JournalEntry[], options: object = {}): Promise<Execution> {
  const { record } = builtRun('running', [], [], { input: null, runStartedMs: 0 });
  const execution = new Execution(runnableWorkflow('job', options, code), record, {
    yieldToEventLoop: () => new Promise((resolve) => void setImmediate(resolve)),
    promiseScope: systemGlobalGuard.createPromiseScope,
  });
  await execution.replay(journal);
  return execution;
}

/** The problem, the ending, or the names of the open commands. */
export function stateOf({ problem, ending, open }: Execution): string {
  return problem?.message ?? ending?.kind ?? `waits for ${open.map(({ name }) => name).join(', ')}`;
}
