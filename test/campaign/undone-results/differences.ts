// Explains why a program has another outcome than on the release that did not check undone results.
import { BLOCKED_ON, type Outcome, type Plan } from './play.js';

export function isBlockedOnUndone({ events }: Outcome): boolean {
  return events.some((event) => event.includes(BLOCKED_ON));
}

/** @returns undefined if nothing explains the first difference */
export function explainDifference(earlier: Outcome, current: Outcome): string | undefined {
  const index = [...earlier.events, undefined].findIndex((event, at) => event !== current.events[at]);
  if (index < 0) return 'the same';
  if (earlier.violations.length > 0) return 'corrected the ledger';
  if (earlier.events[index] === 'terminate children is rejected') return 'accepted a termination';
  if (earlier.hasGoneOnWithRefund && isBlockedOnUndone(current)) return 'blocked code that went on with a refund';
  for (const [number, plan] of earlier.plans.filter(({ eventCount }) => eventCount <= index).entries()) {
    const explanation = explainPlans(plan, current.plans[number], earlier.events.slice(0, plan.eventCount));
    if (explanation !== undefined) return explanation;
  }
  // After a fix, that release blocked a retry whose scope no longer requested its compensation at the same point.
  const wasBlocked = earlier.hasGoneOnWithRefund && earlier.events[index] === '[blocked]';
  return wasBlocked ? 'went on where the earlier release blocked' : undefined;
}

function explainPlans(earlier: Plan, current: Plan | undefined, events: readonly string[]): string | undefined {
  if (current === undefined) return undefined;
  const repeated = earlier.turns.flatMap(({ key, command, result }) => {
    const isKept = current.turns.some((turn) => turn.key === key && turn.result !== undefined);
    return command === 'compensate' || result?.kind !== 'completed' || isKept ? [] : (result.value as string[]);
  });
  if (repeated.length > 0) {
    return repeated.every((charge) => events.includes(`refund ${charge}`)) ? 'repeated an undone step' : undefined;
  }
  const awaitsFewer = countRunningChildren(current) < countRunningChildren(earlier);
  return awaitsFewer ? 'did not wait for a child that never started' : undefined;
}

function countRunningChildren({ turns }: Plan): number {
  return turns
    .flatMap(({ commands }) => commands)
    .filter(({ command, wasRunning }) => command === 'child' && wasRunning).length;
}
