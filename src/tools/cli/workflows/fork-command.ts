// `pulsework workflows fork-all`.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { WORKFLOW_STATUSES, hasEnded, type WorkflowEndStatus } from '../../../core/formats/workflow-journal.js';
import {
  DEFAULT_FORK_SUFFIX,
  forkOriginals,
  selectOriginals,
  type ForkSelection,
  type LeftOutReason,
} from '../../operations/workflows/bulk-forks.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { addBulkOptions, filterOf, runBulkJob, scopeOf, type BulkFlags } from './bulk-driver.js';
import { CANCELLED_NOTE, describeUnaskedWork, mergeLeftOut, mergeWarnings } from './bulk-notes.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';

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

const CHILD_NOTE = 'it is a child, and its parent may have undone its own work. Only --id selects it.';

export function addForkAllCommand(group: Command, cli: Cli): void {
  const command = cli
    .addCommand(group, 'fork-all <name>', {
      description: 'Run the completed workflows of a type again from a step, under new ids.',
      examples: ['pulsework workflows fork-all ingest --from extract --since 3h --until 1h --dry-run'],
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
  const { from, suffix, status } = flags;
  if (suffix === '') throw new CliError('--suffix must not be empty', EXIT.usage);
  const operations = await openWorkflowOperations(cli);
  const fork = { from, suffix, withSignals: flags.withoutSignals !== true };
  const selection = await selectOriginals(operations, { ...filterOf(name, flags), status }, fork, scopeOf(cli));
  const { workflows, hasMore, skipped, leftOut, leftOutCancelled, leftOutChildren, leftOutUnasked } = selection;
  const namedCount = leftOutCancelled.length + leftOutChildren.length + leftOutUnasked.length;
  const countWithStep = workflows.length + leftOut.alreadyForked + namedCount;
  if (leftOut.lacksStep > 0 && countWithStep === 0) {
    throw new CliError(
      `no matching workflow has a step ${JSON.stringify(from)}; "pulsework workflows show" lists the steps`,
    );
  }
  await runBulkJob(cli, flags, {
    workflows,
    hasMore,
    skipped,
    fields: {
      leftOut,
      ...(leftOutCancelled.length > 0 && { leftOutCancelled }),
      ...(leftOutChildren.length > 0 && { leftOutChildren }),
      ...(leftOutUnasked.length > 0 && { leftOutUnasked }),
    },
    notes: [...notesOn(selection), ...(workflows.length > 0 ? await pausedTypeNotes(operations, name) : [])],
    header: ['ID', 'STATUS', 'FORK'],
    past: 'Forked',
    none: 'No workflows to fork.',
    rowOf: (workflow) => [workflow.id, workflow.status, workflow.forkId],
    question: (count) => `Fork ${count} from ${JSON.stringify(from)}? The originals' work is not undone.`,
    perform: (onProgress) => forkOriginals(operations, workflows, fork, onProgress),
  });
}

function* notesOn(selection: ForkSelection): Generator<string> {
  const { workflows, leftOut, leftOutCancelled, leftOutChildren, leftOutUnasked } = selection;
  yield* mergeWarnings(workflows, ({ repeats, newKeys }) => [repeats, newKeys]);
  yield* mergeLeftOut(leftOutCancelled, () => CANCELLED_NOTE);
  yield* mergeLeftOut(leftOutChildren, () => CHILD_NOTE);
  yield* mergeLeftOut(leftOutUnasked, ({ reason }) => describeUnaskedWork(reason));
  for (const [reason, count] of Object.entries(leftOut)) {
    if (count > 0) yield `Left out ${pluralizeCount(count, 'workflow')}: ${LEFT_OUT_LABELS[reason as LeftOutReason]}.`;
  }
}
