// Says what a bulk change has done, skipped and not sent, and which of its requests have to wait.
import type { Delay } from '../../src/tools/dashboard/routes/bulk-preview.js';
import type { BulkResult } from '../../src/tools/operations/workflows/bulk-actions.js';
import type { WorkflowKey } from '../../src/ports/workflow/workflow-store.js';
import { formatCount, plural } from '../frame/format.js';

export interface BulkChange {
  /** The start of the result, such as `Retry requested for`. */
  readonly done: string;
  /** In the order in which they are sent. */
  readonly targets: readonly (WorkflowKey & { readonly delay?: Delay | undefined })[];
}

export interface BulkProgress {
  /** The number of workflows that the server has answered for. */
  readonly answered: number;
  readonly skipped: BulkResult['skipped'];
  /** The size of the request that is under way or has failed. */
  readonly unanswered: number;
  /** The skipped workflows of repeated requests. The failed request may be what changed them. */
  readonly skippedInDoubt: number;
}

const END_BY_DELAY: Readonly<Record<Delay, string>> = {
  paused: 'the pause of the workflow ends',
  'type-paused': 'the pause of the type ends',
  blocked: 'you deploy corrected code',
  stuck: 'you resume or mark the stuck step',
};

export function describeDelay(delay: Delay): string {
  return `The request waits until ${END_BY_DELAY[delay]}.`;
}

export function describeProgress({ done, targets }: BulkChange, progress: BulkProgress): string {
  const { answered, skipped, unanswered, skippedInDoubt } = progress;
  const changed = targets
    .slice(0, answered)
    .filter((target) => !skipped.some(({ name, id }) => name === target.name && id === target.id));
  const sentences = [`${done} ${plural(changed.length, 'workflow')}.`];
  for (const [delay, end] of Object.entries(END_BY_DELAY)) {
    const count = changed.filter((target) => target.delay === delay).length;
    if (count > 0) sentences.push(`${plural(count, 'waits', 'wait')} until ${end}.`);
  }
  const [first] = skipped;
  if (first !== undefined) {
    sentences.push(
      `Skipped ${formatCount(skipped.length)}${skipped.length > 1 ? ', for example' : ''}: ${first.reason}.`,
    );
  }
  if (skippedInDoubt > 0) {
    sentences.push(`A failed request may have changed up to ${formatCount(skippedInDoubt)} of the skipped workflows.`);
  }
  if (unanswered > 0) sentences.push(`A failed request may have changed ${formatCount(unanswered)} more.`);
  const unsent = targets.length - answered - unanswered;
  if (unsent > 0) sentences.push(`Stopped, with ${plural(unsent, 'workflow')} not sent.`);
  return sentences.join(' ');
}
