// Resolves the `only` option. It changes what a process runs, while the tools still see the whole application.
import { ConfigurationError } from '../../core/base/errors.js';
import { HANDLER_CLASS, type HandlerClassDefinition } from '../../core/handler/handler-definition.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { workflowNameOf } from '../../workflow/define/definition.js';
import { planApplication } from './application-plan.js';
import type { PulseworkConfig } from './config.js';
import { WorkflowHandlers } from './workflow-handlers.js';

interface Parts {
  readonly handlers: readonly string[];
  readonly workflows: readonly string[];
}

export interface Selection {
  readonly selected: Parts;
  /** Left to other processes. */
  readonly others: Parts;
  /** The other handlers, and the consumers of the other workflows' events and triggers. */
  readonly otherConsumers: readonly HandlerPlan[];
}

/** Undefined without `only`. @throws ConfigurationError if a name is unknown, or the application is invalid. */
export function resolveSelection(config: PulseworkConfig): Selection | undefined {
  const { only, workflows } = config;
  if (only === undefined) return undefined;
  const { plans } = planApplication({ ...config, workflows: undefined });
  const workflowNames = [...new Set(new WorkflowHandlers(workflows).declaredWorkflows.map(({ name }) => name))];
  const handlerNames = [...new Set(plans.flatMap(namesOf))];
  const unknown = only.filter((name) => !handlerNames.includes(name) && !workflowNames.includes(name));
  if (unknown.length > 0) {
    throw new ConfigurationError([
      `"only": no handler or workflow is named ${unknown.map((name) => JSON.stringify(name)).join(', ')}; known handlers: ${listOf(handlerNames)}; known workflows: ${listOf(workflowNames)}`,
    ]);
  }
  const partsWhere = (isListed: boolean): Parts => ({
    handlers: plans
      .filter((plan) => namesOf(plan).some((name) => only.includes(name)) === isListed)
      .map(({ name }) => name),
    workflows: workflowNames.filter((name) => only.includes(name) === isListed),
  });
  const others = partsWhere(false);
  const definitions = workflows?.definitions.filter((each) => others.workflows.includes(workflowNameOf(each) ?? ''));
  const otherWorkflows = workflows && definitions?.length ? { ...workflows, definitions } : undefined;
  const otherConsumers = [
    ...plans.filter(({ name }) => others.handlers.includes(name)),
    ...planApplication({ ...config, handlers: [], workflows: otherWorkflows }).plans,
  ];
  return { selected: partsWhere(true), others, otherConsumers };
}

export function describeSelection({ selected, others }: Selection): string {
  const describe = ({ handlers, workflows }: Parts): string[] => [
    ...handlers,
    ...workflows.map((name) => `workflow ${name}`),
  ];
  const own = `this process runs ${describe(selected).join(', ') || 'no handler or workflow'}`;
  const rest = describe(others);
  return rest.length === 0 ? own : `${own}; other processes must run ${rest.join(', ')}`;
}

/** The name of a class selects all of its handlers. */
function namesOf({ name, definition }: HandlerPlan): readonly string[] {
  const classes = (definition.routes ?? [definition]).flatMap(({ declaredBy }) => declaredBy?.handlerClass ?? []);
  return [...classes.map(classNameOf), name];
}

function classNameOf(handlerClass: {
  readonly name: string;
  readonly [HANDLER_CLASS]?: HandlerClassDefinition;
}): string {
  const options: HandlerClassDefinition['defaults'] & { readonly name?: string | undefined } = {
    ...handlerClass[HANDLER_CLASS]?.defaults,
  };
  return options.name ?? handlerClass.name;
}

function listOf(names: readonly string[]): string {
  return names.join(', ') || 'none';
}
