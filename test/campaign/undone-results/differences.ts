// Compares the outcome of a deploy with that of a fleet that stays on the release that did not check undone results.
import { BLOCKED_ON, type Outcome } from './play.js';

export function isBlockedOnUndone({ events }: Outcome): boolean {
  return events.some((event) => event.includes(BLOCKED_ON));
}

/**
 * An upgraded worker plans the retry of a child by its own rule, and may refuse it. From then on, only the ledger judges.
 * @param upgraded whether the fleet has such a worker before and after the deploy
 */
export function isSameAfterDeploy(
  control: Outcome,
  outcome: Outcome,
  upgraded: { readonly before: boolean; readonly after: boolean },
): boolean {
  const index = [...control.events, undefined].findIndex((event, at) => event !== outcome.events[at]);
  if (index < 0) return true;
  const deployIndex = control.events.indexOf('DEPLOY');
  const followsChildRetry = control.childRetries.some(
    (eventCount) => eventCount <= index && (eventCount <= deployIndex ? upgraded.before : upgraded.after),
  );
  return followsChildRetry && outcome.violations.length === 0;
}
