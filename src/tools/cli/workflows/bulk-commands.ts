// `pulsework workflows resume-all | retry-all | cancel-all | run-retries`.
import type { Command } from 'commander';
import { WORKFLOW_STATUSES } from '../../../core/formats/workflow-journal.js';
import {
  BULK_ACTIONS,
  RESUMABLE_STATUSES,
  performBulkAction,
  type BulkAction,
} from '../../operations/workflows/bulk-actions.js';
import { selectWorkflows, type WorkflowSelection } from '../../operations/workflows/bulk-selection.js';
import type { LeftOutWorkflow } from '../../operations/workflows/selected-workflow.js';
import { describeRestart } from '../../operations/workflows/rerun-warnings.js';
import type { Cli } from '../cli.js';
import { addBulkOptions, filterOf, runBulkJob, scopeOf, type BulkFlags } from './bulk-driver.js';
import { CANCELLED_NOTE, describeUnaskedWork, mergeLeftOut, mergeWarnings } from './bulk-notes.js';
import {
  FORCE_HELP,
  createStepsAtRiskFinder,
  describeSecondCancellation,
  describeStepsAtRisk,
} from './cancel-warning.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';
import { addRerunOptions, choiceOf, type RerunFlags } from './retry-review.js';

const MISSED_FORKS_NOTE =
  'There are too many later workflows to find every unrecorded fork. A retry repeats the work of a fork.';

const NOTE_BY_OBSTACLE: Readonly<Record<LeftOutWorkflow['reason'], string>> = {
  paused: 'it is paused. End the pause with "pulsework workflows unpause" and its id.',
  requested: 'an earlier request is still waiting.',
  child: 'it is a child. Retry its parent, which runs it again.',
  'crashes-workers': 'it crashes its workers. Deploy corrected code, and pass --include-crashing.',
  fork: describeUnaskedWork('fork'),
  'stopped-child': describeUnaskedWork('stopped-child'),
  'step-in-doubt': describeUnaskedWork('step-in-doubt'),
};

interface Flags extends BulkFlags, RerunFlags {
  readonly includeCrashing?: boolean;
  readonly force?: boolean;
}

const WORDING_BY_BULK_ACTION = {
  resume: {
    description: 'Continue the stuck and blocked workflows of a type. Never restarts an ended one.',
    verb: 'Resume',
    past: 'Resumed',
    none: 'No workflows to resume.',
  },
  retry: {
    description: 'Restart the failed workflows of a type, and try its stuck ones again.',
    verb: 'Retry',
    past: 'Retried',
    none: 'No workflows to retry.',
  },
  'retry-now': {
    description: 'Run the steps that wait for their next attempt now.',
    verb: 'Run the waiting steps of',
    past: 'Ended the backoff of',
    none: 'No steps are waiting for a retry.',
  },
  cancel: {
    description: 'Cancel the unfinished workflows of a type.',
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
    addBulkOptions(command, cli, action === 'resume' ? RESUMABLE_STATUSES : WORKFLOW_STATUSES);
    if (action === 'resume') command.option('--include-crashing', 'also try the workflows that crash their workers');
    if (action === 'retry') addRerunOptions(command);
    if (action === 'cancel') command.option('--force', FORCE_HELP);
    command.action((name: string, flags: Flags) => runBulkAction(cli, action, name, flags));
  }
}

async function runBulkAction(cli: Cli, action: BulkAction, name: string, flags: Flags): Promise<void> {
  const { verb, past, none } = WORDING_BY_BULK_ACTION[action];
  const operations = await openWorkflowOperations(cli);
  const finder = createStepsAtRiskFinder(operations, flags);
  const filter = {
    ...filterOf(name, flags),
    includesCrashing: flags.includeCrashing,
    force: flags.force,
    choice: choiceOf(flags),
  };
  const selection = await selectWorkflows(operations, action, filter, scopeOf(cli), finder);
  const { workflows, hasMore, refused, mayMissForks, leftOutCancelled, leftOut } = selection;
  // A selected parent also lists the steps of its selected children.
  const allSteps = workflows.flatMap((workflow) => workflow.stepsAtRisk ?? []);
  const stepsAtRisk = [...new Map(allSteps.map((step) => [step.idempotencyKey, step])).values()];
  await runBulkJob(cli, flags, {
    // The notes name the compensated work, and scripts compare the rows of the JSON.
    workflows: workflows.map(({ compensated: _compensated, run: _run, unasked: _unasked, ...row }) => row),
    hasMore,
    skipped: refused,
    fields: { leftOutCancelled, leftOut, ...(stepsAtRisk.length > 0 && { stepsAtRisk }) },
    notes: [
      ...notesOn(selection),
      ...describeSecondCancellation(selection.alreadyCancelled ?? [], flags.force),
      ...describeStepsAtRisk(stepsAtRisk, finder),
      ...(mayMissForks ? [MISSED_FORKS_NOTE] : []),
      ...(workflows.length > 0 ? await pausedTypeNotes(operations, name) : []),
    ],
    header: ['ID', 'STATUS', 'DETAIL'],
    past,
    none,
    rowOf: ({ id, status, detail }) => [id, status, detail],
    question: (count) => `${verb} ${count}?`,
    perform: (onProgress) => performBulkAction(operations, action, workflows, onProgress),
  });
}

function* notesOn({ workflows, leftOutCancelled = [], leftOut = [] }: WorkflowSelection): Generator<string> {
  yield* mergeWarnings(workflows, ({ wasCancelled, repeats, newKeys }) => [
    wasCancelled && 'Somebody stopped it, and the retry revives it.',
    repeats,
    newKeys,
  ]);
  yield* mergeLeftOut(leftOutCancelled, () => CANCELLED_NOTE);
  yield* mergeLeftOut(leftOut, ({ reason }) => NOTE_BY_OBSTACLE[reason]);
  const restart = describeRestart(workflows.map(({ compensated }) => compensated));
  if (restart !== undefined) yield restart;
}
