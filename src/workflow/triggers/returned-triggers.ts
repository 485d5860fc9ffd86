// Handles an event that a run has returned to its event topic with the copy of a trigger's message: a signal that the run
// has not read, or a cancellation that has not stopped it.
import type { Delivery } from '../../core/handler/delivery.js';
import { poison, success, type Outcome } from '../../core/outcome/outcome.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { describeKey } from '../define/workflow-errors.js';
import type { EventMessage } from '../events/event-message.js';
import { startIdOf } from '../events/run-identity.js';
import { outcomeOfStoreError, storeEvent } from '../intake/event-intake.js';
import { claimExpiryId, isExpiredEvent, rejectExpiredEvent } from './expired-events.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { LateEvents } from './late-triggers.js';
import { fromTriggerCopy, type TriggerCopy } from './message-copies.js';
import { decodeForTrigger, triggerSubscriptionsOf, withPayload } from './trigger-versions.js';

/** @throws the errors of `onLate` */
export async function handleReturnedEvent(
  name: string,
  delivery: Delivery<EventMessage>,
  copy: TriggerCopy,
  deps: IntakeDependencies,
): Promise<Outcome> {
  const { id, kind, pulseworkExpiryId = '' } = delivery.payload;
  let late: LateEvents | undefined;
  try {
    if (isExpiredEvent(delivery) && (await wasRunReplaced({ name, id }, copy, deps))) {
      return await rejectExpiredEvent(name, delivery, deps);
    }
    if (!(await claimExpiryId(pulseworkExpiryId, delivery, deps))) return success();
    if (kind === 'signal' && (await deliverAgain(name, delivery, deps))) return success();
    late = await findLateEvents(name, delivery, copy, deps);
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
  if (late !== undefined) return late.answer();
  const what = kind === 'cancel' ? 'cancellation' : 'signal';
  return poison(
    `this ${what} came too late for workflow ${describeKey({ name, id })}, and this worker has no "onLate" function for it; act on it yourself, or deploy the function and redrive the message`,
  );
}

/** Only an operator knows whether the next run under a reused id may have the signal. `onLate` would see the wrong run. */
async function wasRunReplaced(
  key: WorkflowKey,
  { unreadByStartId }: TriggerCopy,
  { records }: IntakeDependencies,
): Promise<boolean> {
  if (unreadByStartId === undefined) return false;
  const run = await records.runs.getOutline(key);
  return run !== undefined && startIdOf(run) !== unreadByStartId;
}

/** The run may have been retried meanwhile, or replaced before a redrive. @returns whether a run has the signal now */
async function deliverAgain(
  name: string,
  { payload: event, properties }: Delivery<EventMessage>,
  deps: IntakeDependencies,
): Promise<boolean> {
  const result = await storeEvent(name, event, deps.telemetry.contextOf(properties), deps);
  const isDelivered = result.kind === 'stored' && result.ignoreReason === undefined;
  if (isDelivered) deps.wake({ name, id: event.id }, false);
  return isDelivered;
}

/** @returns undefined if no trigger answers the event */
async function findLateEvents(
  name: string,
  { payload: event, attempt, maxDeliveries, signal }: Delivery<EventMessage>,
  copy: TriggerCopy,
  deps: IntakeDependencies,
): Promise<LateEvents | undefined> {
  const { message, encoded } = fromTriggerCopy(copy);
  const subscription = triggerSubscriptionsOf(deps.versions(name)).find((each) => each.name === message.handler);
  if (subscription === undefined) return undefined;
  const payload = await decodeForTrigger(subscription.first, encoded);
  const decoded = withPayload({ ...message, attempt, maxDeliveries, signal }, payload);
  const late = new LateEvents(name, subscription, decoded, () => encoded, deps);
  return (await late.add(event)) ? late : undefined;
}
