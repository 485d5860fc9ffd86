// `pulsework workflows delete-all`: deletes the ended workflows that have a search attribute.
import type { Command } from 'commander';
import { pluralizeCount } from '../operations/monitor/handler-status.js';
import { deleteWorkflows, selectForDeletion } from '../operations/workflows/bulk-delete.js';
import { describeKey } from '../workflow/define/workflow-errors.js';
import { nameValueCollector } from './arguments.js';
import type { Cli } from './cli.js';
import { EXIT } from './exit-codes.js';
import { openWorkflowOperations } from './workflow-client.js';

interface Flags {
  readonly attribute: Readonly<Record<string, string>>;
  readonly dryRun?: boolean;
}

export function addDeleteAllCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'delete-all [name]', {
      description: 'delete the ended workflows that have a search attribute, and their children',
      examples: ['pulsework workflows delete-all --attribute customer=42 --dry-run'],
      destructive: true,
    })
    .requiredOption(
      '--attribute <name=value>',
      'only with this search attribute (repeatable)',
      nameValueCollector(cli.out),
    )
    .option('--dry-run', 'list the workflows and change nothing')
    .action((name: string | undefined, flags: Flags) => deleteAll(cli, name, flags));
}

async function deleteAll(cli: Cli, type: string | undefined, { attribute: attributes, dryRun }: Flags): Promise<void> {
  const { out } = cli;
  const operations = await openWorkflowOperations(cli);
  const selection = await selectForDeletion(operations, { name: type, attributes });
  const { workflows, hasMore, warnings } = selection;
  const selected = pluralizeCount(workflows.length, 'workflow');
  if (workflows.length > 0 && !cli.isJsonOutput)
    out.printTable(
      ['NAME', 'ID', 'STATUS', 'CHILD OF'],
      workflows.map(({ name, id, status, parent }) => [name, id, status, parent && describeKey(parent)]),
    );
  for (const warning of warnings) out.printToStderr(warning);
  if (hasMore) out.printToStderr('More workflows match. Run the command again for the others.');
  if (dryRun === true) {
    cli.printResult(selection, () =>
      out.printToStderr(`Selected ${selected}. Only those that have ended are deleted.`),
    );
    return;
  }
  if (workflows.length > 0) await cli.confirm(`Delete ${selected}? A repeated start then runs a workflow again.`);
  const { interruptSignal } = cli;
  const result = await deleteWorkflows(operations, workflows, (done) => {
    out.showProgress(`${done} of ${workflows.length}`);
    interruptSignal.throwIfAborted();
  });
  cli.printResult({ ...result, hasMore, warnings }, () =>
    out.printLine(`Deleted ${pluralizeCount(result.completed, 'workflow')}.`),
  );
  for (const { reason } of result.skipped) out.printToStderr(`Skipped: ${reason}`);
  if (result.skipped.length > 0 || warnings.length > 0 || hasMore) cli.exitCode = EXIT.failed;
}
