// Consumes the topics in a workflow's `triggers`. A message is acknowledged once its events are stored.
import { toError } from '../../core/base/errors.js';
import { shareReads } from '../../core/base/share-reads.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defineHandler, type HandlerDefinition } from '../../core/handler/handler-definition.js';
import { poison, skip, success, defer, type Outcome } from '../../core/outcome/outcome.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { undecodableFallbacks } from '../../runtime/base/undecodable-fallbacks.js';
import { HandlerDelivery } from '../../runtime/invoke/handler-run.js';
import type { ArrivedMessage } from '../../runtime/state/arrived-message.js';
import { triggerSignalsByHandler } from '../../runtime/status/handler-identity.js';
import { findVersion, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { eventTopicName } from '../events/event-message.js';
import { createCallbackHandlers } from './callback-triggers.js';
import { outcomeOfStoreError } from './event-intake.js';
import { ForwardingBacklogs } from './forwarding-backlog.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { applyCreationHooks, storeTriggerEvents } from './trigger-events.js';
import { withAddedInputFields } from './trigger-fields.js';
import { planForwarding, forwardMessage, triggerRecordKey, type ForwardingPlan } from './trigger-forwarding.js';
import { publishedMsOf, type TriggerLagTracker } from './trigger-lag-tracker.js';
import { deferToOtherRelease } from './trigger-schemas.js';
import {
  triggerSubscriptionsOf,
  eventsByVersion,
  selectEvents,
  type TriggerSubscription,
  type VersionEvents,
} from './trigger-versions.js';

/** How long a message waits for the forwarded messages with its key. */
const FORWARDED_KEY_RETRY_MS = 100;

/** By the `handle` function. A trigger can name its own subscription, so the handler's name does not say. */
export const workflowByTriggerHandler: WeakMap<object, string> = new WeakMap();

/** Returns one handler for each subscription in the triggers. @param versions newest first */
export function createTriggerHandlers(
  name: string,
  versions: readonly DeclaredWorkflow[],
  deps: () => IntakeDependencies,
  redact: Redact | undefined,
  lag?: TriggerLagTracker,
): HandlerDefinition[] {
  const handlers = triggerSubscriptionsOf(versions).map((shared) => {
    const group = shared.versions.flatMap(({ triggers }) => triggers);
    const backlogs = new ForwardingBacklogs();
    const readPlan = shareReads(() => planForwarding(name, shared, backlogs, deps()));
    const { topic, subscription = eventTopicName(name), initialPosition } = shared.first;
    const signalLag = group.some(({ kind }) => kind === 'signal') ? lag : undefined;
    signalLag?.handlers.add(shared.name);
    const definition = defineHandler({
      name: shared.name,
      source: topic,
      subscription,
      initialPosition,
      type: 'key-shared',
      ordering: 'key',
      redact,
      async handle(message) {
        const ids: string[] = [];
        const outcome = await handle(name, shared, readPlan, { message, ids }, deps());
        signalLag?.onMessageHandled(message, outcome, ids);
        return outcome;
      },
    });
    undecodableFallbacks.set(definition.handle, async (message, rejection) => {
      const outcome = await forwardUnread(name, readPlan, message, rejection, deps());
      signalLag?.onMessageHandled(message, outcome, []);
      return outcome;
    });
    const signals = shared.versions.flatMap(({ workflow: { options }, triggers }) =>
      triggers.flatMap((each) =>
        each.kind === 'signal' ? { workflow: name, version: options.version, signal: each.signal } : [],
      ),
    );
    triggerSignalsByHandler.set(definition, signals);
    return definition;
  });
  const callbackHandlers = createCallbackHandlers(name, versions, deps, redact, lag);
  for (const definition of callbackHandlers)
    undecodableFallbacks.set(definition.handle, async (message, rejection) => {
      const outcome = await deferUnread(name, message, rejection, deps());
      lag?.onMessageHandled(message, outcome, []);
      return outcome;
    });
  const all = [...handlers, ...callbackHandlers];
  for (const definition of all) workflowByTriggerHandler.set(definition.handle, name);
  return all;
}

/** `ids` receives the ids of the workflows that the message addresses */
async function handle(
  name: string,
  subscription: TriggerSubscription,
  readPlan: () => Promise<ForwardingPlan>,
  { message, ids }: { readonly message: Delivery; readonly ids: string[] },
  deps: IntakeDependencies,
): Promise<Outcome> {
  const encoded = (): ArrivedMessage => encodedOf(message);
  let versions: readonly VersionEvents[];
  try {
    versions = await eventsByVersion(subscription, message, encoded);
  } catch (error) {
    // The functions depend only on the message, so a retry would fail again.
    return forwardUnread(name, readPlan, message, poison(toError(error)), deps);
  }
  ids.push(...versions.flatMap(({ events }) => events.map(({ id }) => id)));
  versions = versions.map((each) => ({ ...each, events: applyCreationHooks(name, each.events, message, deps) }));
  try {
    const { targets, full, withOtherIds, waitingKeys } = await readPlan();
    if (message.key !== undefined && waitingKeys.has(message.key))
      return defer(FORWARDED_KEY_RETRY_MS, 'an older worker has forwarded an earlier message with this key');
    const selected = await selectEvents(name, versions, targets, deps);
    const events = await withAddedInputFields(selected, subscription, encoded, deps.presenceOf?.(name));
    const reason = await storeTriggerEvents(name, events, message, deps);
    if (reason !== undefined) return poison(reason);
    for (const version of targets.filter((each) => !full.has(each)))
      await forwardMessage(triggerRecordKey(name, version), message, encoded(), events, deps);
    for (const missed of targets.filter((each) => full.has(each)))
      if (withOtherIds.has(missed) || !(await areOwnRuns(name, ids, deps)))
        return poison(
          new Error(
            `the message may be meant for version ${missed} of workflow "${name}", which has no worker; deploy that version, then redrive the message`,
          ),
        );
    return events.length + targets.length === 0 ? skip('no trigger returned a workflow id') : success();
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
}

/** Leaves a message that this worker cannot read to a newer release. @param rejection applies if there is none */
async function forwardUnread(
  name: string,
  readPlan: () => Promise<ForwardingPlan>,
  message: Delivery,
  rejection: Outcome,
  deps: IntakeDependencies,
): Promise<Outcome> {
  try {
    const { newest, full } = await readPlan();
    if (newest === undefined) return await deferUnread(name, message, rejection, deps);
    if (full.has(newest)) return rejection;
    await forwardMessage(triggerRecordKey(name, newest), message, encodedOf(message), undefined, deps);
    const fields = { workflow: name, version: newest, topic: message.topic, messageId: message.originId };
    deps.logger.warn('this worker cannot read a trigger message, and has left it to a newer version', fields);
    return success();
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
}

async function deferUnread(
  name: string,
  message: Delivery,
  rejection: Outcome,
  deps: IntakeDependencies,
): Promise<Outcome> {
  try {
    return (await deferToOtherRelease(name, message, publishedMsOf(message), deps)) ?? rejection;
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
}

async function areOwnRuns(name: string, ids: readonly string[], deps: IntakeDependencies): Promise<boolean> {
  for (const id of new Set(ids)) {
    const record = await deps.records.runs.getOutline({ name, id });
    if (record === undefined || findVersion(deps.versions(name), record.version) === undefined) return false;
  }
  return true;
}

function encodedOf(message: Delivery): ArrivedMessage {
  return HandlerDelivery.recordAndRunOf(message).record.message;
}
