// Validates the arguments of the flow calls that concern other workflows.
import { describeValue } from '../../../core/base/errors.js';
import { checkOptionsArgument, option } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import {
  classMetadataOf,
  isContract,
  isDefinition,
  isWorkflowName,
  workflowNameOf,
  type WorkflowOptions,
} from '../../define/definition.js';
import { toStoredValue } from '../../define/plain-value.js';
import { isStringMap } from '../../events/event-message.js';
import type { Command } from '../command.js';
import type { WorkflowCommandSpec, SendEventSpec } from '../command-specs.js';
import type { EarlierRun } from '../retries/earlier-run.js';
import { checkCompensation, resolveUndo, type CompensationArgument } from './step-command.js';

interface CallingWorkflow {
  readonly record: WorkflowRecord;
  readonly commands: readonly Command[];
  readonly resultsFromEarlierRun: EarlierRun | undefined;
}

export interface ChildStartOptions {
  readonly id?: string | undefined;
  readonly attributes?: Readonly<Record<string, string>> | undefined;
  readonly compensate?: CompensationArgument | undefined;
}

const NAME_REQUIREMENT_TEXT = 'a workflow name may contain only letters, digits, ".", "_" and "-"';

/** @param awaits `start` for a detached child */
export function buildChildCommand(
  caller: CallingWorkflow,
  workflow: unknown,
  input: unknown,
  options: ChildStartOptions,
  awaits?: 'start',
): WorkflowCommandSpec {
  const name = requireWorkflowName('child', workflow);
  const { name: ownName, id, run } = caller.record;
  checkChildArguments(caller.record, name, options, awaits);
  const earlier = caller.resultsFromEarlierRun?.earlierChild(name, awaits);
  const stored = toStoredValue(input, `the input of child ${JSON.stringify(name)}`);
  // A replay uses the id in the journal instead.
  const own = options.id ?? earlier?.id ?? `${ownName}/${id}/${run}/${caller.commands.length}`;
  const child = {
    name,
    id: own,
    input: stored,
    version: declaredOptionsOf(workflow)?.version,
    inputSchema: declaredOptionsOf(workflow)?.input,
    attributes: { ...options.attributes },
    earlier: own === earlier?.id ? { hasSameInput: earlier.hasInput(stored) } : undefined,
    resultSchema: awaits === undefined ? declaredOptionsOf(workflow)?.result : undefined,
    awaits,
    ...resolveUndo(options.compensate),
  };
  return { command: 'child', child };
}

const COMMON_CHILD_OPTIONS = {
  id: option.nonEmptyString(),
  attributes: option.checkedSeparately(),
};

const CHILD_OPTIONS = {
  ...COMMON_CHILD_OPTIONS,
  compensate: option.checkedSeparately(),
};

function checkChildArguments(
  parent: WorkflowRecord,
  name: string,
  options: ChildStartOptions,
  awaits: 'start' | undefined,
): void {
  const check = new OptionChecker(`child ${JSON.stringify(name)}`);
  if (!isWorkflowName(name)) check.problem(NAME_REQUIREMENT_TEXT);
  checkOptionsArgument(awaits === undefined ? CHILD_OPTIONS : COMMON_CHILD_OPTIONS, options, check);
  if (name === parent.name && options.id === parent.id) {
    check.problem(`"id" must differ from the id of the parent workflow, which would otherwise wait for itself`);
  }
  if (options.attributes !== undefined && !isStringMap(options.attributes)) {
    check.problem('"attributes" must be an object with string values');
  }
  if (options.compensate !== undefined) checkCompensation(options.compensate, check);
  check.throwIfAny();
}

export function checkWorkflowHandleArguments(workflow: unknown, id: unknown): void {
  const name = requireWorkflowName('handle', workflow);
  const check = new OptionChecker(`handle ${JSON.stringify(name)}`);
  if (!isWorkflowName(name)) check.problem(NAME_REQUIREMENT_TEXT);
  check.required({ id }, { id: 'the id of the workflow' });
  check.nonEmptyString('id', id);
  check.throwIfAny();
}

/** The name under which a history has the wait for a result. It does not have the id of the awaited workflow. */
export function awaitResultNameOf(workflow: string): string {
  return `result of ${workflow}`;
}

/** The name under which a history has a cancellation through a handle. */
export function cancelCommandNameOf(workflow: string): string {
  return `${workflow}: cancel`;
}

export function buildAwaitResultCommand(
  { record }: CallingWorkflow,
  workflow: unknown,
  id: string,
  startId?: string,
): WorkflowCommandSpec {
  const name = requireWorkflowName('handle', workflow);
  if (name === record.name && id === record.id) throw new TypeError('a workflow cannot wait for its own result');
  return {
    command: 'child',
    child: {
      name,
      id,
      startId,
      input: undefined,
      attributes: {},
      awaits: 'result',
      resultSchema: declaredOptionsOf(workflow)?.result,
    },
  };
}

export function buildSignalEvent(name: unknown, payload: unknown): SendEventSpec['event'] {
  if (typeof name !== 'string' || name === '') {
    throw new TypeError(`the name of a signal must be a non-empty string, got ${describeValue(name)}`);
  }
  return { kind: 'signal', name, payload: toStoredValue(payload, `signal ${JSON.stringify(name)}`) };
}

/** A name has no type, and therefore no schema. */
function declaredOptionsOf(workflow: unknown): WorkflowOptions | undefined {
  if (isDefinition(workflow)) return workflow.options;
  if (typeof workflow === 'function') return classMetadataOf(workflow)?.options;
  return isContract(workflow) ? workflow : undefined;
}

function requireWorkflowName(method: string, workflow: unknown): string {
  const name = workflowNameOf(workflow);
  if (name !== undefined) return name;
  throw new TypeError(`${method}() takes a workflow's name, definition or class, got ${describeValue(workflow)}`);
}
