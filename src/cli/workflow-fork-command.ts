// `pulsework workflows fork-all`.
import type { Command } from 'commander';
import { WORKFLOW_STATUSES, hasEnded, type WorkflowEndStatus } from '../core/records/workflow-journal.js';
import {
  DEFAULT_FORK_SUFFIX,
  forkOriginals,
  selectOriginals,
  type ForkSelection,
  type LeftOutReason,
} from '../operations/workflows/bulk-forks.js';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';
import {
  MORE_MATCHES_NOTE,
  addBulkOptions,
  bulkFilterOf,
  formatWorkflowCount,
  type BulkFlags,
} from './workflow-bulk-commands.js';
import { openWorkflowOperations } from './workflow-client.js';
import { notePausedType } from './workflow-pause-commands.js';

interface ForkFlags extends BulkFlags {
  readonly status?: WorkflowEndStatus;
  readonly from: string;
  readonly suffix?: string;
  readonly withoutSignals?: boolean;
}

const LEFT_OUT_LABELS: Readonly<Record<LeftOutReason, string>> = {
  alreadyForked: 'already forked (a new --suffix forks again)',
  isFork: 'created by a fork',
  lacksStep: 'the step is not in the history',
};

export function addForkAllCommand(group: Command, cli: Cli): void {
  const command = cli
    .addCommand(group, 'fork-all <name>', {
      description: 'run the completed workflows of a type again from a step, under new ids',
      examples: ['pulsework workflows fork-all checkout --from charge --since 3h --until 1h --dry-run'],
      destructive: true,
    })
    .requiredOption('--from <step>', 'the name of the first step to run again')
    .option('--suffix <text>', `what follows the original's id in the id of its fork (default: ${DEFAULT_FORK_SUFFIX})`)
    .option('--without-signals', 'let the forks wait for new signals');
  addBulkOptions(command, cli, WORKFLOW_STATUSES.filter(hasEnded)).action((name: string, flags: ForkFlags) =>
    forkAll(cli, name, flags),
  );
}

async function forkAll(cli: Cli, name: string, flags: ForkFlags): Promise<void> {
  const { out } = cli;
  const { from, suffix, status } = flags;
  if (suffix === '') throw new CliError('--suffix must not be empty', EXIT.usage);
  const operations = await openWorkflowOperations(cli);
  const fork = { from, suffix, withSignals: flags.withoutSignals !== true };
  const selection = await selectOriginals(operations, { ...bulkFilterOf(name, flags), status }, fork);
  const { workflows, hasMore, leftOut } = selection;
  const count = formatWorkflowCount(workflows.length);
  if (leftOut.lacksStep > 0 && workflows.length + leftOut.alreadyForked === 0)
    throw new CliError(
      `no matching workflow has a step ${JSON.stringify(from)}; "pulsework workflows show" lists the steps`,
    );
  printSelection(cli, selection);
  reportSkipped(cli, selection);
  if (workflows.length > 0) await notePausedType(cli, operations, name);
  if (flags.dryRun === true) {
    cli.printResult(selection, () => out.printToStderr(`Selected ${count}.`));
    return;
  }
  if (workflows.length > 0)
    await cli.confirm(`Fork ${count} from ${JSON.stringify(from)}? The originals' work is not undone.`);
  const { interruptSignal } = cli;
  const result = await forkOriginals(operations, workflows, fork, (done) => {
    out.showProgress(`${done} of ${workflows.length}`);
    interruptSignal.throwIfAborted();
  });
  cli.printResult({ ...result, skipped: [...selection.skipped, ...result.skipped], hasMore, leftOut }, () => {
    if (workflows.length > 0) out.printLine(`Forked ${formatWorkflowCount(result.completed)}.`);
  });
  reportSkipped(cli, result);
  if (hasMore) cli.exitCode = EXIT.failed;
}

function printSelection({ out, isJsonOutput }: Cli, { workflows, hasMore, leftOut }: ForkSelection): void {
  if (workflows.length === 0) out.printToStderr('No workflows to fork.');
  else if (!isJsonOutput)
    out.printTable(
      ['ID', 'STATUS', 'FORK'],
      workflows.map(({ id, status, forkId }) => [id, status, forkId]),
    );
  for (const warning of new Set(workflows.flatMap(({ repeats }) => repeats ?? []))) {
    const [first, ...others] = workflows.filter(({ repeats }) => repeats === warning);
    out.printToStderr(`${first?.id}${others.length > 0 ? ` and ${others.length} more` : ''}: ${warning}`);
  }
  for (const [reason, count] of Object.entries(leftOut))
    if (count > 0)
      out.printToStderr(`Left out ${formatWorkflowCount(count)}: ${LEFT_OUT_LABELS[reason as LeftOutReason]}.`);
  if (hasMore) out.printToStderr(MORE_MATCHES_NOTE);
}

function reportSkipped(cli: Cli, { skipped }: Pick<ForkSelection, 'skipped'>): void {
  for (const { reason } of skipped) cli.out.printToStderr(`Skipped: ${reason}`);
  if (skipped.length > 0) cli.exitCode = EXIT.failed;
}
