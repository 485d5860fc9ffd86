// Previews the retry of each selected workflow, and sets aside those that are refused or would repeat unasked work.
import { redactText } from '../../../core/outcome/redaction.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { describeFork } from '../../../workflow/client/repair/rerun-preview.js';
import { wrongStateError } from '../../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { retriesInPlace } from '../../../workflow/rerun/stuck-retry.js';
import { skipReasonOf, type BulkResult } from './bulk-actions.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import { retriesAlone } from './bulk-retry-scope.js';
import type { LeftOutWorkflow, SelectedWorkflow } from './selected-workflow.js';
import { redactWarning } from './bulk-texts.js';
import { findForks, forkEraOf, type ForkEra, type ForkSearch } from '../../../workflow/old-formats/fork-search.js';
import { describeRerun } from './rerun-warnings.js';
import { describeCancelledChildren } from './stopped-descendants.js';
import { findUnaskedWork } from './unasked-work.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** The dashboard selects each of its rows by id, so those searches have a limit. */
const MAX_RECORDS_IN_FORK_SEARCH_BY_ID = 500;

type Refusal = BulkResult['skipped'][number];

export interface RetryPreviews {
  readonly workflows: readonly SelectedWorkflow[];
  readonly refused: readonly Refusal[];
  readonly leftOut: readonly LeftOutWorkflow[];
  readonly mayMissForks: boolean;
}

interface Options {
  readonly isById: boolean;
  readonly memo: ReadMemo;
  readonly onProgress: (previewed: number) => void;
}

interface Preview {
  readonly workflow: SelectedWorkflow;
  /** Absent if the retry stays in its run, or the run cannot be read. */
  readonly era: ForkEra | undefined;
}

export async function previewRetries(
  operations: WorkflowOperations,
  selected: readonly SelectedWorkflow[],
  { isById, memo, onProgress }: Options,
): Promise<RetryPreviews> {
  const refuse = ({ name, id }: SelectedWorkflow, error: unknown): Refusal => {
    const reason = redactText(skipReasonOf({ name, id }, error), operations.redactRuleFor(name));
    return { name, id, reason };
  };
  const previewOrRefuse = (workflow: SelectedWorkflow): Promise<Preview | Refusal> =>
    previewRetry(operations, workflow, memo).catch((error: unknown) => refuse(workflow, error));
  const outcomes: (Preview | Refusal)[] = [];
  for await (const group of mapInGroups(operations, selected, previewOrRefuse, (key) =>
    retriesAlone(operations, key),
  )) {
    outcomes.push(...group);
    if (outcomes.length < selected.length) onProgress(outcomes.length);
  }
  const refused = outcomes.filter((outcome) => 'reason' in outcome);
  const previews = outcomes.filter((outcome) => 'workflow' in outcome);
  const { forks, isComplete } = await findUnrecordedForks(operations, previews, isById);
  const workflows: SelectedWorkflow[] = [];
  const leftOut: LeftOutWorkflow[] = [];
  for (const { workflow } of previews) {
    const { name, id, from } = workflow;
    const fork = forks.get(workflowKeyString(workflow));
    const unasked = fork === undefined ? workflow.unasked : 'fork';
    if (fork !== undefined && from === undefined) {
      const remedy = 'To do that work a second time, set "from" (--from)';
      const problem = `has work that may still stand: ${describeFork(fork)}. ${remedy}`;
      refused.push(refuse(workflow, wrongStateError({ name, id }, problem)));
    } else if (unasked === undefined) workflows.push(workflow);
    else if (isById) workflows.push({ ...workflow, unasked });
    else leftOut.push({ name, id, reason: unasked });
  }
  return { workflows, refused, leftOut, mayMissForks: !isComplete };
}

/** @throws WorkflowError ILLEGAL_STATE or WORKFLOW_NOT_FOUND if the retry is refused */
async function previewRetry(
  operations: WorkflowOperations,
  workflow: SelectedWorkflow,
  memo: ReadMemo,
): Promise<Preview> {
  const { name, id, from, keepFinished } = workflow;
  const client = operations.clientFor(name);
  const request = { kind: 'retry', from, keepFinished } as const;
  // The action reports a workflow that cannot be read.
  const warning = await describeRerun(client, workflow, request, memo).catch(ignoreDamagedOrUnreadable);
  const history = await client.history(name, id).catch(ignoreDamagedOrUnreadable);
  const beginsRun = history !== undefined && !retriesInPlace(history);
  const cancellation = beginsRun ? await describeCancelledChildren(operations, workflow, request, memo) : undefined;
  const compensated = warning?.compensated?.map((step) => redactText(step, operations.redactRuleFor(name)));
  const unasked = findUnaskedWork(warning, cancellation);
  return {
    workflow: {
      ...workflow,
      ...redactWarning(operations, name, warning, cancellation),
      ...(compensated && { compensated }),
      ...(unasked && { unasked }),
    },
    era: beginsRun ? forkEraOf(history) : undefined,
  };
}

function findUnrecordedForks(
  operations: WorkflowOperations,
  previews: readonly Preview[],
  isById: boolean,
): Promise<ForkSearch> {
  const originals = previews.filter(({ era }) => era?.mayHaveUnrecordedFork).map(({ workflow }) => workflow);
  const untilMs = previews.reduce((least, { era }) => Math.min(least, era?.recordsForksSinceMs ?? Infinity), Infinity);
  return findForks(operations, originals, isById ? MAX_RECORDS_IN_FORK_SEARCH_BY_ID : Infinity, untilMs);
}
