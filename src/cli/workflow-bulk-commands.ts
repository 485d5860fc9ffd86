// `pulsework workflows retry-all | cancel-all`.
import { Option, type Command } from 'commander';
import { WORKFLOW_STATUSES, type WorkflowStatus } from '../core/records/workflow-journal.js';
import {
  BULK_ACTIONS,
  MAX_SELECTED,
  performOnAll,
  selectWorkflows,
  type BulkAction,
} from '../operations/workflows/bulk-actions.js';
import { collectNameValue, rejectRepeatedOptions } from './arguments.js';
import type { Cli } from './cli.js';
import { EXIT } from './exit-codes.js';
import { workflowOperations } from './workflow-client.js';

interface BulkFlags {
  readonly status?: WorkflowStatus;
  readonly attribute?: Readonly<Record<string, string>>;
  readonly dryRun?: boolean;
}

const ACTION_TEXTS = {
  retry: {
    description: 'retry the failed workflows of a type, and resume the stuck ones',
    verb: 'Retry',
    past: 'Retried',
  },
  cancel: {
    description: 'cancel the unfinished workflows of a type',
    verb: 'Cancel',
    past: 'Requested the cancellation of',
  },
};

export function addBulkCommands(group: Command, cli: Cli): void {
  for (const action of BULK_ACTIONS) {
    const examples = [`pulsework workflows ${action}-all checkout --attribute region=eu --dry-run`];
    const command = cli
      .command(group, `${action}-all <name>`, {
        description: ACTION_TEXTS[action].description,
        examples,
        destructive: true,
      })
      .addOption(new Option('--status <status>', 'only this status').choices(WORKFLOW_STATUSES));
    rejectRepeatedOptions(command)
      .option('--attribute <name=value>', 'only with this search attribute (repeatable)', collectNameValue)
      .option('--dry-run', 'list the workflows and change nothing')
      .action((name: string, flags: BulkFlags) => runBulkAction(cli, action, name, flags));
  }
}

async function runBulkAction(cli: Cli, action: BulkAction, name: string, flags: BulkFlags): Promise<void> {
  const { out } = cli;
  const { verb, past } = ACTION_TEXTS[action];
  const operations = await workflowOperations(cli);
  const filter = { name, status: flags.status, attributes: flags.attribute };
  const { workflows, hasMore } = await selectWorkflows(operations, action, filter);
  if (workflows.length === 0) out.note(`No workflows to ${action}.`);
  else if (!cli.json)
    out.table(
      ['ID', 'STATUS', 'DETAIL'],
      workflows.map(({ id, status, detail }) => [id, status, detail]),
    );
  if (hasMore) out.note(`More than ${MAX_SELECTED} workflows match. Run the command again for the others.`);
  if (flags.dryRun === true) {
    if (cli.json) out.json({ workflows, hasMore });
    return;
  }
  if (workflows.length > 0) await cli.confirm(`${verb} ${countText(workflows.length)}?`);
  const { signal } = cli;
  const result = await performOnAll(operations, action, workflows, (done) => {
    out.progress(`${done} of ${workflows.length}`);
    signal.throwIfAborted();
  });
  cli.printResult({ ...result, hasMore }, () => {
    if (workflows.length > 0) out.line(`${past} ${countText(result.completed)}.`);
  });
  for (const { reason } of result.skipped) out.note(`Skipped: ${reason}`);
  if (result.skipped.length > 0) cli.exitCode = EXIT.failed;
}

function countText(count: number): string {
  return count === 1 ? '1 workflow' : `${count} workflows`;
}
