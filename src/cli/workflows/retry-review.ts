// Shows the harm of a retry or fork before it begins. On a terminal, the operator can choose another first step.
import { redactText } from '../../core/outcome/redaction.js';
import { describeRerun, describeRestart, type RerunWarning } from '../../operations/workflows/rerun-warnings.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import type { WorkflowClient } from '../../workflow/client/workflow-client.js';
import type { RerunRequest } from '../../workflow/rerun/repeated-work.js';
import type { Cli } from '../cli.js';

interface RedactedWarning extends Omit<RerunWarning, 'compensated'> {
  /** Names the compensated work that a retry repeats. */
  readonly restart: string | undefined;
}

export async function readRerunWarning(
  cli: Cli,
  client: WorkflowClient,
  record: WorkflowRecord,
  request: RerunRequest,
): Promise<RedactedWarning> {
  const { redact } = await cli.loadWorkflowsConfig();
  const { text, newKeys, saferStarts, isSurprising, hasDamage, compensated } = await describeRerun(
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
    saferStarts: saferStarts.map((start) => ({ ...start, step: redactText(start.step, redact) })),
  };
}

/** @returns the `from` to use. @throws CliError if the operator declines */
export async function reviewRerun(
  cli: Cli,
  client: WorkflowClient,
  record: WorkflowRecord,
  request: RerunRequest,
): Promise<RerunRequest['from']> {
  const verb = request.kind === 'retry' ? 'Retry' : 'Fork';
  for (let { from } = request, question = `${verb} anyway?`; ;) {
    const { restart, text, newKeys, isSurprising, saferStarts } = await readRerunWarning(cli, client, record, {
      ...request,
      from,
    });
    for (const warning of [restart, text, newKeys]) if (warning !== undefined) cli.out.printToStderr(warning);
    // The chosen step has its own repeats, which the operator has only just seen.
    if (!cli.isInteractive || (!isSurprising && from === request.from)) return from;
    const choice = await cli.confirmOrChoose(
      question,
      saferStarts.map(({ step }) => `${verb} from ${step} instead`),
    );
    const start = saferStarts[choice ?? -1];
    if (start === undefined) return from;
    from = start.from;
    question = `${verb} from ${start.step}?`;
  }
}
