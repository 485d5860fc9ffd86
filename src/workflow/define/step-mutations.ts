// Refuses a workflow in which a step changes a variable that the workflow then reads. A replay skips the step, so the
// run would go on with the old value.
import { ConfigurationError } from '../../core/base/errors.js';
import type * as CompiledWorkflow from '../lint/compiled-workflow.js';
import { lineageOf } from './determinism.js';
import type { UninstantiatedWorkflow } from './workflow-plans.js';

const ENTRY_KIND_BY_OPTION = { signals: 'handler', updates: 'handler', queries: 'query' } as const;

/** By function or class, so that each is analysed once in a process. */
const lostChangesByCode = new WeakMap<object, readonly string[]>();
let analysis: typeof CompiledWorkflow | undefined;

/** Only a process that runs workflows loads the parser. That takes real time, so a test kit calls this beforehand. */
export async function loadStepAnalysis(): Promise<typeof CompiledWorkflow> {
  analysis ??= await import('../lint/compiled-workflow.js');
  return analysis;
}

/** @throws ConfigurationError naming each workflow and its variables */
export async function rejectStepMutations(workflows: readonly UninstantiatedWorkflow[]): Promise<void> {
  const checked = workflows.filter(({ options }) => options.waive?.includes('no-mutation-in-step') !== true);
  if (checked.length === 0) return;
  const { findLostChanges } = await loadStepAnalysis();
  const problems = checked.flatMap((workflow) => {
    const targets = findLostChangesOf(workflow, findLostChanges);
    return targets.length === 0 ? [] : describeLostChanges(workflow, targets);
  });
  if (problems.length > 0) throw new ConfigurationError(problems);
}

function findLostChangesOf(
  { run, workflowClass, methods = [] }: UninstantiatedWorkflow,
  findLostChanges: typeof CompiledWorkflow.findLostChanges,
): readonly string[] {
  const code = workflowClass ?? run;
  if (code === undefined) return [];
  return lostChangesByCode.getOrInsertComputed(code, () => {
    const kinds = new Map(methods.map(({ name, kind }) => [name, ENTRY_KIND_BY_OPTION[kind]]));
    const parts = workflowClass === undefined ? [code] : lineageOf(workflowClass);
    return [...new Set(parts.flatMap((part) => findLostChanges(Function.prototype.toString.call(part), kinds)))];
  });
}

function describeLostChanges({ name, options }: UninstantiatedWorkflow, targets: readonly string[]): string {
  const list = targets.map((target) => `\`${target}\``).join(', ');
  return `workflow ${JSON.stringify(name)} version ${options.version}: a step changes ${list}, which the workflow then reads, but a replay skips finished steps and loses the change; return the value from the step and assign it after "await", in a new version if runs are waiting; to keep this code, add waive: ['no-mutation-in-step'] to the workflow's options`;
}
