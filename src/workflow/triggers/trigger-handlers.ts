// Consumes the topics in a workflow's `triggers`. A message is acknowledged once its events are stored.
import { toError } from '../../core/base/errors.js';
import { shareReads } from '../../core/base/async/share-reads.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defineHandler, type HandlerDefinition } from '../../core/handler/handler-definition.js';
import type { TriggerTraits } from '../../core/handler/trigger-traits.js';
import { poison, skip, success, defer, type Outcome, type Skip } from '../../core/outcome/outcome.js';
import type { Redact } from '../../core/outcome/redaction.js';
import type { StoreTraits } from '../../ports/store-traits.js';
import { HandlerDelivery } from '../../handlers/invoke/handler-run.js';
import type { ArrivedMessage } from '../../handlers/state/arrived-message.js';
import { findVersion, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { namesSentBy } from '../define/triggers.js';
import { eventTopicName, type EventMessage } from '../events/event-message.js';
import {
  callbackSubscriptionsOf,
  keyedEventOf,
  storeKeyedEvent,
  type CallbackSubscription,
  type KeyedEvent,
} from './callback-triggers.js';
import { CONCURRENCY_WITH_GROUPS } from './event-handler.js';
import { outcomeOfStoreError } from '../intake/event-intake.js';
import { ForwardingBacklogs } from './forwarding-backlog.js';
import { withPublishTime } from './ignored-starts.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { LateEvents } from './late-triggers.js';
import { isSkip } from './trigger-address.js';
import { applyCreationHooks, storeTriggerEvents } from './trigger-events.js';
import { guardAddedFields, withAddedInputFields } from './trigger-fields.js';
import { planForwarding, forwardMessage, triggerRecordKey, type ForwardingPlan } from './trigger-forwarding.js';
import { publishedMsOf, type TriggerLagTracker } from './trigger-lag-tracker.js';
import { deferToOtherRelease } from './trigger-schemas.js';
import {
  triggerSubscriptionsOf,
  eventsByVersion,
  selectEvents,
  type AnySubscription,
  type TriggerSubscription,
  type VersionEvents,
} from './trigger-versions.js';

/** How long a message waits for the forwarded messages with its key. */
const FORWARDED_KEY_RETRY_MS = 100;

/** What only a worker provides. */
interface WorkerParts {
  readonly lag?: TriggerLagTracker | undefined;
  readonly storeTraits?: StoreTraits | undefined;
}

/** Returns one handler for each subscription in the triggers. @param versions newest first */
export function createTriggerHandlers(
  name: string,
  versions: readonly DeclaredWorkflow[],
  deps: () => IntakeDependencies,
  redact: Redact | undefined,
  { lag, storeTraits }: WorkerParts = {},
): HandlerDefinition[] {
  return [...triggerSubscriptionsOf(versions), ...callbackSubscriptionsOf(name, versions)].map((shared) => {
    const { versions: byVersion }: AnySubscription = shared;
    const group = byVersion.flatMap(({ triggers }) => triggers);
    const backlogs = new ForwardingBacklogs();
    const readPlan = shareReads(() => planForwarding(name, shared, backlogs, deps()));
    const { topic, initialPosition } = shared.first;
    const { subscription = eventTopicName(name) } = 'group' in shared ? shared : shared.first;
    const signalLag = group.some(({ kind }) => kind !== 'start') ? lag : undefined;
    signalLag?.handlers.add(shared.name);
    // The more cancellations are in flight, the more of them share each statement.
    const sharesStatements = storeTraits?.sharesStarts === true && group.every(({ kind }) => kind === 'cancel');
    const definition = defineHandler({
      name: shared.name,
      source: topic,
      subscription,
      initialPosition,
      type: 'key-shared',
      ordering: 'key',
      ...(sharesStatements && { concurrency: CONCURRENCY_WITH_GROUPS }),
      redact,
      async handle(message) {
        const ids: string[] = [];
        let late: LateEvents | undefined;
        let handling: Promise<Outcome>;
        if ('group' in shared) handling = handleAnswer(name, shared, readPlan, message, deps());
        else {
          late = new LateEvents(name, shared, message, () => encodedOf(message), deps());
          handling = handle(name, shared, readPlan, { message, ids, late }, deps());
        }
        const outcome = await (signalLag?.whileHandling(message, handling) ?? handling);
        // No timer needs to wait for `onLate`, because the other events of the message are stored.
        signalLag?.onMessageHandled(message, outcome, ids);
        return outcome.kind === 'success' && late?.isEmpty === false ? late.answer() : outcome;
      },
    });
    const signals = byVersion.flatMap(({ workflow: { options }, triggers }) =>
      namesSentBy(triggers).map((signal) => ({ workflow: name, version: options.version, signal })),
    );
    const triggerTraits: TriggerTraits = {
      workflow: name,
      signals: 'group' in shared ? undefined : signals,
      // Signals and cancellations must keep their order, but starts are independent of each other.
      mayLackKeys: group.every(({ kind }) => kind === 'start'),
      async onUndecodable(message, rejection) {
        const outcome = await forwardUnread(name, readPlan, message, rejection, deps());
        signalLag?.onMessageHandled(message, outcome, []);
        return outcome;
      },
    };
    return { ...definition, triggerTraits };
  });
}

/** `ids` receives the ids of the workflows that the message addresses */
async function handle(
  name: string,
  subscription: TriggerSubscription,
  readPlan: () => Promise<ForwardingPlan>,
  { message, ids, late }: { readonly message: Delivery; readonly ids: string[]; readonly late: LateEvents },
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
  const store: OwnVersions['store'] = async (targets) => {
    const selected = await selectEvents(name, versions, targets, deps);
    if (selected.length === 0) return undefined;
    const events = await withAddedInputFields(selected, subscription, encoded, deps.presenceOf?.(name));
    const deferral = await guardAddedFields({ subscription, message, encoded }, events, targets.length > 0, deps);
    if (deferral !== undefined) return deferral;
    const reason = await storeTriggerEvents(name, withPublishTime(events, publishedMsOf(message)), message, late, deps);
    return reason === undefined ? { events } : poison(reason);
  };
  const skipped = versions.find((each) => each.skipped !== undefined)?.skipped;
  return storeAndForward(name, readPlan, message, { ids, skipped, store }, deps);
}

async function handleAnswer(
  name: string,
  subscription: CallbackSubscription,
  readPlan: () => Promise<ForwardingPlan>,
  message: Delivery,
  deps: IntakeDependencies,
): Promise<Outcome> {
  const encoded = (): ArrivedMessage => encodedOf(message);
  let keyed: KeyedEvent | Skip;
  try {
    // The producer's clock may be ahead.
    keyed = await keyedEventOf(subscription, message, encoded, Math.min(publishedMsOf(message), deps.clock.now()));
  } catch (error) {
    return forwardUnread(name, readPlan, message, poison(toError(error)), deps);
  }
  const store: OwnVersions['store'] = async (targets) => {
    if (isSkip(keyed)) return undefined;
    await guardAddedFields({ subscription, message, encoded }, [], targets.length > 0, deps);
    const reason = await storeKeyedEvent(name, keyed, targets.length > 0 ? { except: targets } : undefined, deps);
    return reason === undefined ? { events: [] } : poison(reason);
  };
  const skipped = isSkip(keyed) ? keyed : undefined;
  return storeAndForward(name, readPlan, message, { ids: undefined, skipped, store }, deps);
}

/** What a message means for the versions that this worker has. */
interface OwnVersions {
  /** The workflows that the message addresses. Undefined for an answer, which has only a key. */
  readonly ids: readonly string[] | undefined;
  /** Set if a trigger has ignored the message. */
  readonly skipped: Skip | undefined;
  /**
   * @param targets the versions that receive a copy of the message
   * @returns an outcome if the message must go no further, and undefined if there is nothing to store
   */
  readonly store: (
    targets: readonly number[],
  ) => Promise<{ readonly events: readonly EventMessage[] } | Outcome | undefined>;
}

async function storeAndForward(
  name: string,
  readPlan: () => Promise<ForwardingPlan>,
  message: Delivery,
  { ids, skipped, store }: OwnVersions,
  deps: IntakeDependencies,
): Promise<Outcome> {
  try {
    const { targets, full, withOtherIds, waitingKeys } = await readPlan();
    if (message.key !== undefined && waitingKeys.has(message.key)) {
      return defer(FORWARDED_KEY_RETRY_MS, 'an older worker has forwarded an earlier message with this key');
    }
    const stored = await store(targets);
    if (stored !== undefined && 'kind' in stored) return stored;
    for (const version of targets.filter((each) => !full.has(each))) {
      await forwardMessage(triggerRecordKey(name, version), message, encodedOf(message), stored?.events ?? [], deps);
    }
    for (const missed of targets.filter((each) => full.has(each))) {
      if (withOtherIds.has(missed) || !(await areOwnRuns(name, ids, deps))) {
        return poison(
          new Error(
            `the message may be meant for version ${missed} of workflow "${name}", which has no worker; deploy that version, then redrive the message`,
          ),
        );
      }
    }
    if (stored !== undefined || targets.length > 0) return success();
    return skipped ?? skip("the run's version has no trigger for this message");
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
    if (newest === undefined) {
      return (await deferToOtherRelease(name, message, publishedMsOf(message), deps)) ?? rejection;
    }
    if (full.has(newest)) return rejection;
    await forwardMessage(triggerRecordKey(name, newest), message, encodedOf(message), undefined, deps);
    const fields = { workflow: name, version: newest, topic: message.topic, messageId: message.originId };
    deps.logger.warn('this worker cannot read a trigger message, and has left it to a newer version', fields);
    return success();
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
}

async function areOwnRuns(name: string, ids: OwnVersions['ids'], deps: IntakeDependencies): Promise<boolean> {
  if (ids === undefined) return false;
  for (const id of new Set(ids)) {
    const record = await deps.records.runs.getOutline({ name, id });
    if (record === undefined || findVersion(deps.versions(name), record.version) === undefined) return false;
  }
  return true;
}

function encodedOf(message: Delivery): ArrivedMessage {
  return HandlerDelivery.recordAndRunOf(message).record.message;
}
