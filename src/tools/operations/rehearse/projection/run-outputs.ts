// Collects what the code of a replayed run sends and returns, and finds the first sign that the code is broken.
import { subcodeOf } from '../../../../core/base/error-subcodes.js';
import { toError } from '../../../../core/base/errors.js';
import { isHistoryMismatchText } from '../../../../core/base/released-texts.js';
import type { MessageOptions } from '../../../../core/message/message.js';
import type { Topic } from '../../../../core/message/topic.js';
import { fromStoredValue } from '../../../../workflow/define/plain-value.js';
import { validateValue, type DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import type { Command } from '../../../../workflow/execution/command.js';
import { isChild } from '../../../../workflow/execution/commands/child.js';
import { PublishCommand } from '../../../../workflow/execution/commands/publish.js';
import { isStep } from '../../../../workflow/execution/commands/step.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { keysOfCommands, labelOf, type Projection } from './run-projection.js';
import { withoutBoxes } from '../base/stand-ins.js';
import { UNDEFINED_FLAW, describePath, findFlaw, type Flaw } from '../base/value-comparison.js';

/** The key of a run's result. The other outputs have the keys of their commands. */
export const RESULT = 'result';

export interface Output {
  readonly key: string;
  /** Such as `the message to "receipts"`. */
  readonly subject: string;
  readonly value: unknown;
  readonly schema?: Command['resultSchema'];
  readonly command?: Command;
  /** Set for a publish or a remote step. */
  readonly message?: { readonly topic: Topic<never>; readonly options: MessageOptions | undefined };
}

/** The values that the earlier code produced in one run, by key, as far as they are known. */
export type EarlierOutputs = ReadonlyMap<string, unknown>;

export interface HarmSearch {
  readonly earlier: EarlierOutputs;
  /** The number of commands that the run had issued before. */
  readonly from: number;
  /** The keys of the commands whose outputs do not count, such as those that failed in the earlier run too. */
  readonly ignored?: ReadonlySet<string>;
  readonly versions: (name: string) => readonly DeclaredWorkflow[];
}

export function outputsOf(execution: Execution, versions: HarmSearch['versions']): Output[] {
  const { commands, ending, workflow } = execution;
  const keys = keysOfCommands(commands);
  const outputs = commands.flatMap((command): Output | [] => {
    const output = outputOf(command, versions);
    return output === undefined ? [] : { ...output, key: keys[command.at] ?? '', command };
  });
  if (ending?.kind === 'completed') {
    outputs.push({ key: RESULT, subject: 'the result', value: ending.value, schema: workflow.options.result });
  }
  if (ending?.kind === 'continued') {
    outputs.push({ key: 'next', subject: 'the input of the next run', value: ending.input });
  }
  return outputs;
}

function outputOf(command: Command, versions: HarmSearch['versions']): Omit<Output, 'key'> | undefined {
  if (command instanceof PublishCommand) {
    const { publish } = command;
    if (!('topic' in publish)) return undefined;
    const { topic, payload: value, options } = publish;
    const subject = `the message to ${JSON.stringify(topic.name)}`;
    return { subject, value, schema: value === null ? undefined : topic.schema, message: { topic, options } };
  }
  if (isChild(command) && command.awaits !== 'result') {
    const [only, ...others] = versions(command.child.name);
    const schema = others.length === 0 ? only?.options.input : undefined;
    return { subject: `the input of ${labelOf(command)}`, value: fromStoredValue(command.child.input), schema };
  }
  const remote = isStep(command) && command.kind === 'step' ? command.step.remote : undefined;
  if (remote === undefined) return undefined;
  const message = { topic: remote.topic, options: remote.message };
  return { subject: `the request of ${labelOf(command)}`, value: remote.input(), schema: remote.topic.schema, message };
}

/** Whether the code does not match the history, which says nothing about a run that has yet to get there. */
export function hasDiverged({ problem }: Execution): boolean {
  return (
    problem !== undefined &&
    (isHistoryMismatchText(problem.message) || subcodeOf(problem) === 'RECORDED_VALUE_MISMATCH')
  );
}

/** @returns a phrase such as `produce NaN in the result` */
export async function findHarm(
  { execution, hasGuessed, voidFrom }: Projection,
  { earlier, from, ignored, versions }: HarmSearch,
): Promise<string | undefined> {
  for (const output of outputsOf(execution, versions)) {
    const at = output.command?.at ?? Infinity;
    if (voidFrom !== undefined && at >= voidFrom) break;
    if (at < from || ignored?.has(output.key) === true) continue;
    const before = hasGuessed && output.value === undefined ? undefined : earlier.get(output.key);
    const harm = await findHarmInOutput(output, before);
    if (harm !== undefined) return harm;
  }
  return voidFrom === undefined ? findHarmInEnd(execution, hasGuessed) : undefined;
}

async function findHarmInOutput(
  { subject, value: given, schema }: Output,
  before: unknown,
): Promise<string | undefined> {
  const wildcards = { count: 0 };
  const value = withoutBoxes(given, () => (wildcards.count += 1));
  const flaw = findFlaw(before, value);
  if (flaw !== undefined) return describeFlawedOutput(flaw, subject);
  const checked = await validateValue(wildcards.count > 0 ? undefined : schema, value);
  return 'problem' in checked ? `fail the schema of ${subject}: ${checked.problem}` : undefined;
}

const FLAWED_OUTPUT_PREFIX = 'produce ';

function describeFlawedOutput({ text, path }: Flaw, subject: string): string {
  const place = path.length === 0 ? 'as' : `in "${describePath(path)}" of`;
  return `${FLAWED_OUTPUT_PREFIX}${text} ${place} ${subject}`;
}

/** @param harm a result of `findHarm` */
export function isUndefinedOutput(harm: string): boolean {
  return harm.startsWith(FLAWED_OUTPUT_PREFIX + UNDEFINED_FLAW);
}

function findHarmInEnd(execution: Execution, hasGuessed: boolean): string | undefined {
  const { problem, ending } = execution;
  if (problem !== undefined && !hasDiverged(execution)) {
    // The engine rejects a wildcard wherever it checks an argument.
    const isThrown = subcodeOf(problem) === 'WORKFLOW_CODE_THREW';
    return !hasGuessed || isThrown || problem.message.includes('NaN') ? `block: ${problem.message}` : undefined;
  }
  return ending?.kind === 'failed' && !hasGuessed ? `fail: ${toError(ending.error).message}` : undefined;
}
