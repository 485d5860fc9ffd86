// Shows the harm of a retry or fork before it begins.
import { redactText } from '../../core/outcome/redaction.js';
import { describeRerun, describeRestart, type RerunWarning } from '../../operations/workflows/rerun-warnings.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import type { WorkflowClient } from '../../workflow/client/workflow-client.js';
import type { RerunRequest } from '../../workflow/rerun/rerun-request.js';
import type { Cli } from '../cli.js';

interface RedactedWarning extends Omit<RerunWarning, 'compensated'> {
  /** Names the compensated work that a retry repeats. */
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
  const { text, newKeys, isSurprising, hasDamage, compensated } = await describeRerun(
    client,
    record,
    request,
  );
  const restart = describeRestart([compensated]);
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
