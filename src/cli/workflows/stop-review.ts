// Shows what a cancellation or termination affects besides the run itself, before the operator confirms it.
import { ignoreDamagedOrUnreadable } from '../../core/records/damaged-data.js';
import { redactText } from '../../core/outcome/redaction.js';
import { toJson } from '../../operations/json-text.js';
import type { WorkflowAction } from '../../operations/workflows/actions.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { describeDamage } from '../../workflow/client/terminate-children.js';
import type { WorkflowClient } from '../../workflow/client/workflow-client.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';

/** @returns the fields for `--json` */
export async function reviewStop(
  cli: Cli,
  client: WorkflowClient,
  record: WorkflowRecord,
  action: WorkflowAction,
): Promise<object> {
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
  if (action.kind !== 'terminate' || action.children !== true) return dropped;
  const { children, unreached, damaged } = await client.childrenOf(record).catch(rejectUnreadableFamily);
  for (const child of children) cli.out.printToStderr(`This also terminates ${describeKey(child)}.`);
  for (const child of unreached) {
    cli.out.printToStderr(`The child ${describeKey(child)} is in another store or has not started.`);
  }
  for (const child of damaged) cli.out.printToStderr(`The child ${describeDamage(child)}.`);
  if (damaged.length > 0) cli.exitCode = EXIT.failed;
  return { ...dropped, children, unreached, ...(damaged.length > 0 && { damaged }) };
}

/** Without the parent's history, no child is known. */
function rejectUnreadableFamily(error: unknown): never {
  ignoreDamagedOrUnreadable(error);
  throw new CliError(
    'nothing was terminated, because a history in this family is unreadable; terminate each run without --children',
  );
}
