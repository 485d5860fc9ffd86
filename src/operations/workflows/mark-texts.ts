// What the CLI and the dashboard say before they mark a step. The browser loads this file, so it imports only types.
import type { Mark, StuckStepSummary } from './marks.js';

export const CONSEQUENCE_BY_MARK: Readonly<Record<Mark, string>> = {
  done: 'Confirm only if somebody has undone this work by hand, because no worker will.',
  failed: 'Confirm only if the provider has no record of this work, because nothing will undo it.',
};

export const UNANSWERED_REQUEST_WARNING =
  'A remote step or compensation has a request without a reply, and its handler can still run it. Check with its service first.';

export function nameStuckStep({ kind, stepName }: StuckStepSummary): string {
  switch (kind) {
    case 'failed-compensation':
      return `the compensation of ${JSON.stringify(stepName)}`;
    case 'completed-child':
      return `the child ${JSON.stringify(stepName)}`;
    case 'held-step':
    case 'unknown-effect':
      return `the step ${JSON.stringify(stepName)}`;
  }
}
