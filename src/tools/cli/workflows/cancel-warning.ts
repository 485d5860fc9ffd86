// The warnings of `workflows cancel` and `cancel-all` about cleanups, and about steps that may have moved money.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { listSome } from '../../operations/workflows/rerun-warnings.js';
import { StepsAtRiskFinder, type StepAtRisk } from '../../operations/workflows/steps-at-risk.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';

export const FORCE_HELP =
  'also reject the waits of code that has caught a cancellation or a timeout, or is past its point of no return';

const MAX_DESCENDANTS_WITHOUT_QUESTION = 20;
const SKIPPED_DESCENDANTS_NOTE = `Only ${MAX_DESCENDANTS_WITHOUT_QUESTION} children were checked for steps that may have moved money. The workers log the idempotency key of each held or failing step that has a compensation.`;

/** With `--yes`, nobody reads the warning before the cancellation, so a large family must not delay it. */
export function createStepsAtRiskFinder(
  operations: WorkflowOperations,
  { yes, dryRun }: { readonly yes?: boolean | undefined; readonly dryRun?: boolean | undefined },
): StepsAtRiskFinder {
  return new StepsAtRiskFinder(operations, yes && !dryRun ? MAX_DESCENDANTS_WITHOUT_QUESTION : Infinity);
}

/** @returns one line however many workflows there are, or none */
export function describeSecondCancellation(alreadyCancelled: readonly WorkflowKey[], force: boolean = false): string[] {
  if (alreadyCancelled.length === 0) return [];
  const ids = listSome(alreadyCancelled.map(({ id }) => JSON.stringify(id)));
  return [
    force
      ? `warning: already cancelled or timed out: ${ids}. A forced cancellation can abort the cleanup in a catch or finally block, including a refund.`
      : `Already cancelled or timed out: ${ids}. The cleanup continues. A run that has timed out rejects a cancellation until its compensations begin. If the code has swallowed the cancellation or the timeout, pass --force.`,
  ];
}

export function describeStepsAtRisk(steps: readonly StepAtRisk[], finder: StepsAtRiskFinder): string[] {
  const { unreadableCount, hasSkippedDescendants } = finder;
  const unreadable = `warning: ${pluralizeCount(unreadableCount, 'workflow')} could not be checked for steps that may have moved money, because the history is unreadable.`;
  return [
    ...warningOf(steps),
    ...(unreadableCount > 0 ? [unreadable] : []),
    ...(hasSkippedDescendants ? [SKIPPED_DESCENDANTS_NOTE] : []),
  ];
}

/** @returns one line however many steps there are, or none */
function warningOf(steps: readonly StepAtRisk[]): string[] {
  const [first] = steps;
  if (first === undefined) return [];
  const names = listSome([...new Set(steps.map(({ step }) => JSON.stringify(step)))]);
  const keys =
    steps.length === 1 ? `the idempotency key ${first.idempotencyKey}` : 'the idempotency keys that --json lists';
  return [
    `warning: ${pluralizeCount(steps.length, 'failing step')} (${names}) may have moved money or had another effect. A cancellation may not undo that. Ask the provider about ${keys}.`,
  ];
}
