// `pulsework workflows delete-all`: deletes ended workflows by a search attribute or by age.
import type { Command } from 'commander';
import { WORKFLOW_STATUSES, hasEnded } from '../../../core/formats/workflow-journal.js';
import { deleteWorkflows, selectForDeletion } from '../../operations/workflows/bulk-delete.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { addBulkOptions, filterOf, runBulkJob, scopeOf, type BulkFlags } from './bulk-driver.js';
import { openWorkflowOperations } from './client.js';

export function addDeleteAllCommand(group: Command, cli: Cli): void {
  const command = cli.addCommand(group, 'delete-all [name]', {
    description: 'Delete ended workflows and their children, by --attribute or --until.',
    examples: [
      'pulsework workflows delete-all --attribute customer=42 --dry-run',
      'pulsework workflows delete-all checkout --status completed --until 90d',
    ],
    destructive: true,
  });
  addBulkOptions(command, cli, WORKFLOW_STATUSES.filter(hasEnded)).action(
    (name: string | undefined, flags: BulkFlags) => deleteAll(cli, name, flags),
  );
}

async function deleteAll(cli: Cli, type: string | undefined, flags: BulkFlags): Promise<void> {
  if (flags.attribute === undefined && flags.until === undefined) {
    throw new CliError('pass --attribute or --until to select the workflows to delete', EXIT.usage);
  }
  const operations = await openWorkflowOperations(cli);
  const { workflows, hasMore, warnings, spared } = await selectForDeletion(
    operations,
    filterOf(type, flags),
    scopeOf(cli),
  );
  const hasUnfinished = workflows.some(({ status }) => !hasEnded(status));
  await runBulkJob(cli, flags, {
    workflows,
    hasMore,
    fields: { warnings, ...(spared.length > 0 && { spared }) },
    notes: [...warnings, ...spared, ...(hasUnfinished ? ['Only those that have ended are deleted.'] : [])],
    header: ['NAME', 'ID', 'STATUS', 'CHILD OF'],
    past: 'Deleted',
    rowOf: ({ name, id, status, parent }) => [name, id, status, parent && describeKey(parent)],
    question: (count) => `Delete ${count}? A repeated start then runs a workflow again.`,
    perform: (onProgress) => deleteWorkflows(operations, workflows, onProgress),
  });
  if (warnings.length > 0 && flags.dryRun !== true) cli.exitCode = EXIT.failed;
}
