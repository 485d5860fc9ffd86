// `pulsework workflows retry-all | cancel-all | run-retries`.
import { Option, type Command } from 'commander';
import { WORKFLOW_STATUSES, type WorkflowStatus } from '../core/records/workflow-journal.js';
import {
  BULK_ACTIONS,
  MAX_SELECTED_WORKFLOWS,
  performBulkAction,
  selectWorkflows,
  type BulkAction,
  type BulkFilter,
  type WorkflowSelection,
} from '../operations/workflows/bulk-actions.js';
import { nameValueCollector, parsePointInTime, rejectRepeatedFilters } from './arguments.js';
import type { Cli } from './cli.js';
import { EXIT } from './exit-codes.js';
import { openWorkflowOperations } from './workflow-client.js';
import { notePausedType } from './workflow-pause-commands.js';

export interface BulkFlags {
  readonly status?: WorkflowStatus;
  readonly attribute?: Readonly<Record<string, string>>;
  readonly since?: Date;
  readonly until?: Date;
  readonly id?: string;
  readonly dryRun?: boolean;
}

export const MORE_MATCHES_NOTE = `More than ${MAX_SELECTED_WORKFLOWS} workflows match. Run the command again for the others.`;

const WORDING_BY_BULK_ACTION = {
  retry: {
    description: 'retry the failed workflows of a type, and resume the stuck ones',
    verb: 'Retry',
    past: 'Retried',
    none: 'No workflows to retry.',
  },
  'retry-now': {
    description: 'run the steps that wait for their next attempt now',
    verb: 'Run the waiting steps of',
    past: 'Ended the backoff of',
    none: 'No steps are waiting for a retry.',
  },
  cancel: {
    description: 'cancel the unfinished workflows of a type',
    verb: 'Cancel',
    past: 'Requested the cancellation of',
    none: 'No workflows to cancel.',
  },
};

export function addBulkCommands(group: Command, cli: Cli): void {
  for (const action of BULK_ACTIONS) {
    const commandName = action === 'retry-now' ? 'run-retries' : `${action}-all`;
    const examples = [`pulsework workflows ${commandName} checkout --attribute region=eu --dry-run`];
    const command = cli.addCommand(group, `${commandName} <name>`, {
      description: WORDING_BY_BULK_ACTION[action].description,
      examples,
      destructive: true,
    });
    addBulkOptions(command, cli, WORKFLOW_STATUSES).action((name: string, flags: BulkFlags) =>
      runBulkAction(cli, action, name, flags),
    );
  }
}

export function addBulkOptions(command: Command, cli: Cli, statuses: readonly WorkflowStatus[]): Command {
  command.addOption(new Option('--status <status>', 'only this status').choices(statuses));
  return rejectRepeatedFilters(command, ['status', 'since', 'until', 'id'])
    .option('--since <time>', 'only started since this time or age', parsePointInTime)
    .option('--until <time>', 'only started before this time or age', parsePointInTime)
    .option('--id <id>', 'only this workflow')
    .option('--attribute <name=value>', 'only with this search attribute (repeatable)', nameValueCollector(cli.out))
    .option('--dry-run', 'list the workflows and change nothing');
}

export function bulkFilterOf(name: string, { status, attribute, id, since, until }: BulkFlags): BulkFilter {
  return {
    name,
    status,
    attributes: attribute,
    id,
    createdFromMs: since?.getTime(),
    createdBeforeMs: until?.getTime(),
  };
}

async function runBulkAction(cli: Cli, action: BulkAction, name: string, flags: BulkFlags): Promise<void> {
  const { out } = cli;
  const { verb, past, none } = WORDING_BY_BULK_ACTION[action];
  const operations = await openWorkflowOperations(cli);
  const selection = await selectWorkflows(operations, action, bulkFilterOf(name, flags));
  const { workflows, hasMore } = selection;
  if (workflows.length === 0) out.printToStderr(none);
  else if (!cli.isJsonOutput)
    out.printTable(
      ['ID', 'STATUS', 'DETAIL'],
      workflows.map(({ id, status, detail }) => [id, status, detail]),
    );
  printWarnings(cli, selection);
  if (workflows.length > 0) await notePausedType(cli, operations, name);
  if (flags.dryRun === true) {
    if (cli.isJsonOutput) out.printJson({ workflows, hasMore });
    else out.printToStderr(`Selected ${formatWorkflowCount(workflows.length)}.`);
    return;
  }
  if (workflows.length > 0) await cli.confirm(`${verb} ${formatWorkflowCount(workflows.length)}?`);
  const { interruptSignal } = cli;
  const result = await performBulkAction(operations, action, workflows, (done) => {
    out.showProgress(`${done} of ${workflows.length}`);
    interruptSignal.throwIfAborted();
  });
  cli.printResult({ ...result, hasMore }, () => {
    if (workflows.length > 0) out.printLine(`${past} ${formatWorkflowCount(result.completed)}.`);
  });
  for (const { reason } of result.skipped) out.printToStderr(`Skipped: ${reason}`);
  if (result.skipped.length > 0 || hasMore) cli.exitCode = EXIT.failed;
}

function printWarnings({ out }: Cli, { workflows, hasMore, mayMissForks }: WorkflowSelection): void {
  for (const { id, repeats } of workflows) if (repeats !== undefined) out.printToStderr(`${id}: ${repeats}`);
  if (mayMissForks)
    out.printToStderr(
      'There are too many later workflows to find every unrecorded fork. A retry repeats the work of a fork.',
    );
  if (hasMore) out.printToStderr(MORE_MATCHES_NOTE);
}

export function formatWorkflowCount(count: number): string {
  return count === 1 ? '1 workflow' : `${count} workflows`;
}
