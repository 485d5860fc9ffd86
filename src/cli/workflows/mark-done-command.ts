// `pulsework workflows mark-done`.
import type { Command } from 'commander';
import { redactText } from '../../core/outcome/redaction.js';
import { performAction } from '../../operations/workflows/actions.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { requireStuckCompensation } from '../../workflow/client/mark-done.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import { parseStep } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';

const UNANSWERED_REQUEST_WARNING =
  'warning: this remote compensation has a request without a reply, and its handler can still run it. Make sure that the handler skips work that is done.';

interface Flags {
  readonly dryRun?: boolean;
}

export function addMarkDoneCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'mark-done <name> <id> <step>', {
      description: "Record that a step's stuck compensation was done by hand, and continue the rollback.",
      examples: ['pulsework workflows mark-done checkout order-1 charge'],
      destructive: true,
    })
    .option('--dry-run', 'check the compensation and change nothing')
    .action((name: string, id: string, step: string, flags: Flags) =>
      markDone(cli, { name, id }, parseStep(step), flags),
    );
}

async function markDone(cli: Cli, key: WorkflowKey, step: string | number, { dryRun = false }: Flags): Promise<void> {
  const operations = await openWorkflowOperations(cli);
  const client = operations.clientFor(key.name);
  const history = await client.history(key.name, key.id);
  const { stepName, stepNumber, hasUnansweredRequest } = requireStuckCompensation(history, step);
  const shownName = JSON.stringify(redactText(stepName, operations.redactRuleFor(key.name)));
  const subject = `the compensation of ${shownName} in workflow ${describeKey(key)}`;
  const about = { ...key, step: stepName, dryRun };
  if (hasUnansweredRequest) cli.out.printToStderr(UNANSWERED_REQUEST_WARNING);
  if (dryRun) {
    cli.printResult({ ...about, action: 'mark-done' }, () => cli.out.printLine(`Would mark ${subject} as done.`));
    return;
  }
  await cli.confirm(`Mark ${subject} as done? No worker runs it again.`);
  const { createdMs, run } = history.record;
  const { outcome } = await performAction(client, { ...key, createdMs }, { kind: 'mark-done', step: stepNumber, run });
  cli.printResult({ ...about, action: outcome }, () => cli.out.printLine(`Workflow ${describeKey(key)}: ${outcome}.`));
  for (const note of await pausedTypeNotes(operations, key.name)) cli.out.printToStderr(note);
}
