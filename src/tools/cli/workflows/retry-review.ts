// Shows the harm of a retry or fork before it begins.
import { Option, type Command } from 'commander';
import { redactText } from '../../../core/outcome/redaction.js';
import { describeCompensated, describeRerun, type RerunWarning } from '../../operations/workflows/rerun-warnings.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import { WorkflowError } from '../../../workflow/define/workflow-errors.js';
import type { RerunChoice, RerunRequest } from '../../../workflow/rerun/rerun-request.js';
import { parseStep } from '../arguments.js';
import type { Cli } from '../cli.js';

/** Adds the `--keep-finished` and `--from` choices to a refusal. */
export function addRerunOptions(command: Command): Command {
  const keep = new Option('--keep-finished', 'keep the finished work that follows a compensated step or the failure');
  return command
    .option('--from <step>', 'the name or number of the first step to run again, even if it has finished')
    .addOption(keep.conflicts('from'));
}

export interface RerunFlags {
  readonly from?: string;
  readonly keepFinished?: boolean;
}

export function choiceOf({ from, keepFinished }: RerunFlags): RerunChoice {
  return { ...(from !== undefined && { from: parseStep(from) }), ...(keepFinished === true && { keepFinished }) };
}

interface RedactedWarning extends Omit<RerunWarning, 'compensated'> {
  /** Names the compensated work that the new run repeats. */
  readonly restart: string | undefined;
}

/** @throws WorkflowError ILLEGAL_STATE if the request is refused */
export async function readRerunWarning(
  cli: Cli,
  client: WorkflowClient,
  record: WorkflowRecord,
  request: RerunRequest,
): Promise<RedactedWarning> {
  const { redact } = await cli.loadWorkflowsConfig();
  const { text, newKeys, isSurprising, hasDamage, compensated } = await describeRerun(client, record, request).catch(
    (error: unknown) => {
      // A refusal names steps, as the warnings do.
      if (error instanceof WorkflowError) error.message = redactText(error.message, redact);
      throw error;
    },
  );
  const restart = describeCompensated(request, compensated);
  return {
    restart: restart && redactText(restart, redact),
    text: text && redactText(text, redact),
    newKeys: newKeys && redactText(newKeys, redact),
    isSurprising,
    hasDamage,
  };
}

/** @throws CliError if the operator declines */
export async function reviewRerun(
  cli: Cli,
  client: WorkflowClient,
  record: WorkflowRecord,
  request: RerunRequest,
): Promise<void> {
  const { restart, text, newKeys, isSurprising } = await readRerunWarning(cli, client, record, request);
  for (const warning of [restart, text, newKeys]) if (warning !== undefined) cli.out.printToStderr(warning);
  if (cli.isInteractive && isSurprising) await cli.confirm('Retry anyway?');
}
