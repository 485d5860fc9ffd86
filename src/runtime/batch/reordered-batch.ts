// A batch handler can reorder its array in place, and then answer in the order received or in the new one. The result does
// not show which, so an outcome counts only if both readings settle its delivery in the same way.
import type { Delivery } from '../../core/handler/delivery.js';
import { isOutcome, type Outcome } from '../../core/outcome/outcome.js';

interface Member {
  readonly delivery: Delivery;
}

/** Whether the handler's array holds the same deliveries in another order. One that lost elements says nothing. */
export function isReordered(members: readonly Member[], argument: readonly Delivery[]): boolean {
  if (argument.length !== members.length || members.every(({ delivery }, i) => delivery === argument[i])) return false;
  const remaining = new Set(argument);
  return members.every(({ delivery }) => remaining.has(delivery));
}

/** The members of a reordered batch that must run again, in the order received. */
export function membersInDoubt<M extends Member>(
  members: readonly M[],
  argument: readonly Delivery[],
  outcomes: readonly unknown[],
  isOrderedByKey: boolean,
): readonly M[] {
  const kindInNewOrder = new Map(argument.map((delivery, i) => [delivery, kindOf(outcomes[i])]));
  const doubtful = members.filter(({ delivery }, i) => kindOf(outcomes[i]) !== kindInNewOrder.get(delivery));
  if (doubtful.length === 0) return doubtful;
  // Repeating only some could drop an outgoing message of the others, or break the order of a key.
  const mustRepeatAll =
    outcomes.some((outcome) => isOutcome(outcome) && outcome.kind === 'success' && outcome.messages.length > 0) ||
    isOrderedByKey;
  return mustRepeatAll ? members : doubtful;
}

/** `skip` and `success` both acknowledge the message. */
function kindOf(outcome: unknown): Outcome['kind'] | undefined {
  if (!isOutcome(outcome)) return undefined;
  return outcome.kind === 'skip' ? 'success' : outcome.kind;
}
