// Shows what a cancellation or termination affects besides the run itself, before the operator confirms it.
import { toError } from '../../../core/base/errors.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import { redactText } from '../../../core/outcome/redaction.js';
import { toJson } from '../../operations/json-text.js';
import type { WorkflowAction } from '../../operations/workflows/actions.js';
import { listSome } from '../../operations/workflows/rerun-warnings.js';
import { findAlreadyCancelled, findUnansweredRemoteSteps } from '../../operations/workflows/stop-warnings.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { describeDamage } from '../../../workflow/client/terminate-children.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { describeSecondCancellation } from './cancel-warning.js';

/** @returns the fields for `--json` */
export async function reviewStop(
  cli: Cli,
  operations: WorkflowOperations,
  record: WorkflowRecord,
  action: WorkflowAction,
): Promise<object> {
  const client = operations.clientFor(record.name);
  const { redact } = await cli.loadWorkflowsConfig();
  const warnOfUncheckedStarts = (error: unknown): undefined => {
    ignoreDamagedOrUnreadable(error);
    cli.out.printToStderr('warning: waiting starts could not be checked, because stored data is unreadable.');
  };
  const starts = (await client.waitingStartsOf(record).catch(warnOfUncheckedStarts)) ?? [];
  for (const { input } of starts) {
    cli.out.printToStderr(
      `This drops an accepted start that waits for the end of this run. Start it again afterwards, with the input ${redactText(toJson(input), redact)}.`,
    );
  }
  const dropped = starts.length > 0 ? { droppedStarts: starts } : {};
  if (action.kind !== 'terminate') {
    const alreadyCancelled = await findAlreadyCancelled(operations, [record]);
    const force = action.kind === 'cancel' && action.force === true;
    for (const line of describeSecondCancellation(alreadyCancelled, force)) cli.out.printToStderr(line);
    return dropped;
  }
  await warnOfRemoteSteps(cli, operations, record);
  if (action.children !== true) return dropped;
  const { children, unreached, damaged } = await client.childrenOf(record).catch(rejectUnreadableFamily);
  for (const child of children) {
    cli.out.printToStderr(`This also terminates ${describeKey(child)}.`);
    await warnOfRemoteSteps(cli, operations, child);
  }
  for (const child of unreached) {
    cli.out.printToStderr(`The child ${describeKey(child)} is in another store or has not started.`);
  }
  for (const child of damaged) cli.out.printToStderr(`The child ${describeDamage(child)}.`);
  if (damaged.length > 0) cli.exitCode = EXIT.failed;
  return { ...dropped, children, unreached, ...(damaged.length > 0 && { damaged }) };
}

/** A termination needs no history, so a failed read must not prevent it. */
async function warnOfRemoteSteps(cli: Cli, operations: WorkflowOperations, key: WorkflowKey): Promise<void> {
  const steps = await findUnansweredRemoteSteps(operations, key).catch((error: unknown) => {
    const reason = redactText(toError(error).message, operations.redactRuleFor(key.name));
    cli.out.printToStderr(`warning: ${describeKey(key)} could not be checked for remote steps: ${reason}`);
    return [];
  });
  if (steps.length === 0) return;
  cli.out.printToStderr(
    `warning: a remote step of ${describeKey(key)} can still run after the termination, and nothing undoes it: ${listSome(steps)}. Check with its service.`,
  );
}

/** Without the parent's history, no child is known. */
function rejectUnreadableFamily(error: unknown): never {
  ignoreDamagedOrUnreadable(error);
  throw new CliError(
    'nothing was terminated, because a history in this family is unreadable; terminate each run without --children',
  );
}
