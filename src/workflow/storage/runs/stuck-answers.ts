// The answers that a stuck run accepts, each with what follows from it. The browser loads this file, so it imports only
// types.
import type { Mark, StuckStep } from './stuck-commands.js';

export interface StuckAnswer {
  /** The command of `pulsework workflows` that gives the answer. */
  readonly action: `mark-${Mark}` | 'retry' | 'resume';
  readonly needsForce?: boolean;
  /** What the operator says. */
  readonly label: string;
  readonly consequence: string;
}

const COMPENSATION_GOES_ON = 'The saga then undoes the earlier steps, such as a payment.';

const ANSWERS_BY_KIND: Readonly<Record<StuckStep['kind'], readonly StuckAnswer[]>> = {
  'held-step': [
    { action: 'retry', label: 'Try again', consequence: 'The step then runs again with the same key.' },
    {
      action: 'mark-failed',
      label: 'It had no effect',
      consequence: 'The step then fails, and the saga undoes the earlier steps.',
    },
  ],
  'unknown-effect': [
    { action: 'mark-failed', label: 'It had no effect', consequence: COMPENSATION_GOES_ON },
    { action: 'mark-done', label: 'It had, and I have undone it', consequence: COMPENSATION_GOES_ON },
  ],
  'completed-child': [
    { action: 'mark-done', label: 'I have undone it', consequence: COMPENSATION_GOES_ON },
    {
      action: 'resume',
      label: 'I have deployed a "compensate" for it',
      consequence: 'The saga then follows that option.',
    },
  ],
  'failed-compensation': [
    { action: 'retry', label: 'Try again', consequence: 'The compensation then runs again with the same key.' },
    { action: 'mark-done', label: 'I have undone it', consequence: COMPENSATION_GOES_ON },
  ],
};

export const KEEP_ORDER_LABEL = 'It had, so keep the order';
const KEEP_ORDER_CONSEQUENCE =
  'Nothing is undone then. The run goes forward, and a step that has no result runs again with its key';

export function answersOf({ kind, forwardRetry }: Pick<StuckStep, 'kind' | 'forwardRetry'>): readonly StuckAnswer[] {
  if (forwardRetry === undefined) return ANSWERS_BY_KIND[kind];
  const needsForce = forwardRetry === 'forced';
  const consequence = `${KEEP_ORDER_CONSEQUENCE}.${needsForce ? ' The cancellation is dropped.' : ''}`;
  return [...ANSWERS_BY_KIND[kind], { action: 'retry', needsForce, label: KEEP_ORDER_LABEL, consequence }];
}

export function markAnswerOf(kind: StuckStep['kind'], mark: Mark): StuckAnswer | undefined {
  return ANSWERS_BY_KIND[kind].find(({ action }) => action === `mark-${mark}`);
}
