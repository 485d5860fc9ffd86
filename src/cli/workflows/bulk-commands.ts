// `pulsework workflows retry-all | cancel-all | run-retries`.
import type { Command } from 'commander';
import { WORKFLOW_STATUSES } from '../../core/records/workflow-journal.js';
import {
  BULK_ACTIONS,
  MAX_SELECTED_WORKFLOWS,
  performBulkAction,
  selectWorkflows,
  type BulkAction,
  type WorkflowSelection,
} from '../../operations/workflows/bulk-actions.js';
import type { Cli } from '../cli.js';
import { addBulkOptions, filterOf, runBulkJob, type BulkFlags } from './bulk-driver.js';
import { createStepsAtRiskFinder, describeStepsAtRisk } from './cancel-warning.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';

const MISSED_FORKS_NOTE =
  'There are too many later workflows to find every unrecorded fork. A retry repeats the work of a fork.';

const WORDING_BY_BULK_ACTION = {
  retry: {
    description: 'Retry the failed workflows of a type, and resume the stuck ones.',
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
    addBulkOptions(command, cli, WORKFLOW_STATUSES).action((name: string, flags: BulkFlags) =>
      runBulkAction(cli, action, name, flags),
    );
  }
}

async function runBulkAction(cli: Cli, action: BulkAction, name: string, flags: BulkFlags): Promise<void> {
  const { verb, past, none } = WORDING_BY_BULK_ACTION[action];
  const operations = await openWorkflowOperations(cli);
  const finder = createStepsAtRiskFinder(operations, flags);
  const selection = await selectWorkflows(operations, action, filterOf(name, flags), MAX_SELECTED_WORKFLOWS, finder);
  const { workflows, hasMore, mayMissForks, leftOutCancelled } = selection;
  // A selected parent also lists the steps of its selected children.
  const allSteps = workflows.flatMap((workflow) => workflow.stepsAtRisk ?? []);
  const stepsAtRisk = [...new Map(allSteps.map((step) => [step.idempotencyKey, step])).values()];
  await runBulkJob(cli, flags, {
    workflows,
    hasMore,
    fields: { leftOutCancelled, ...(stepsAtRisk.length > 0 && { stepsAtRisk }) },
    notes: [
      ...notesOn(selection),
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

function* notesOn({ workflows, leftOutCancelled = [] }: WorkflowSelection): Generator<string> {
  for (const { id, repeats, newKeys, wasCancelled } of workflows) {
    for (const warning of [wasCancelled && 'It was cancelled, and the retry revives it.', repeats, newKeys]) {
      if (warning !== undefined) yield `${id}: ${warning}`;
    }
  }
  for (const { id } of leftOutCancelled) yield `Left out ${id}: it was cancelled. Only --id selects it.`;
}
