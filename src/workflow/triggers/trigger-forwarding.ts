// The broker assigns a message to a worker by its key, so a worker cannot leave it to a newer release. Each version after
// the first therefore has a controller that describes its triggers. A worker that lacks those triggers stores a copy of
// the message with that controller, which only workers with the version can lease.
import { toError } from '../../core/base/errors.js';
import { hours, seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { ignoreUnreadableData } from '../../core/formats/workflow-codec.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { DeadLetterPublisher } from '../../handlers/settle/dead-letter-publisher.js';
import type { ArrivedMessage } from '../../handlers/state/arrived-message.js';
import { findVersion, isRunnable, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { WorkflowTrigger } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import type { Controller } from '../storage/internal/controller-record.js';
import type { ControllerOutline, Controllers } from '../storage/internal/controllers.js';
import { recordKeyOf, workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { shortHash } from '../values/run-values.js';
import {
  callbackSubscriptionsOf,
  keyedEventOf,
  storeKeyedEvent,
  type CallbackSubscription,
} from './callback-triggers.js';
import type { CopySummary, ForwardingBacklogs } from './forwarding-backlog.js';
import { withPublishTime } from './ignored-starts.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { LateEvents } from './late-triggers.js';
import { fromStoredMessage, toStoredMessage } from './message-copies.js';
import { isSkip } from './trigger-address.js';
import { messageIdentityOf, applyCreationHooks, storeTriggerEvents } from './trigger-events.js';
import { hashOfSchema } from './trigger-schemas.js';
import {
  triggerSubscriptionsOf,
  withPayload,
  eventsByVersion,
  eventsForRun,
  decodeForTrigger,
  selectEvents,
  versionOfRun,
  type AnySubscription,
  type VersionEvents,
} from './trigger-versions.js';

/** The passes of an idle controller show that its version still has a worker. */
export const TRIGGER_IDLE_PASS_MS: number = hours(1);
const MAX_LISTED_VERSIONS = 1_000;
const DEAD_LETTER_RETRY_MS = seconds(10);
/** The topic is in the handler's name, and `onLate` does not change the events of a message. */
const OPTIONS_OUTSIDE_FINGERPRINT: readonly string[] = ['topic', 'onLate'];

export interface TriggerControllerDependencies extends IntakeDependencies {
  /** Undefined if this worker does not run the handler. */
  deadLettersOf(handler: string): DeadLetterPublisher | undefined;
}

export type DeadLetterDependencies = Pick<TriggerControllerDependencies, 'records' | 'logger' | 'deadLettersOf'>;

export interface TriggerState {
  /** A hash of the triggers, by the name of their handler. */
  readonly fingerprints: Readonly<Record<string, string>>;
  /** A hash of the `id` function of each trigger, by the name of its handler. */
  readonly idFunctions: Readonly<Record<string, readonly string[]>>;
  /** A hash of the topic's schema, by the name of each handler that sends signals or answers. */
  readonly schemas?: Readonly<Record<string, string>> | undefined;
  /** Any other wake time means that copies may be waiting. */
  readonly idleUntilMs?: number | undefined;
}

interface MessageCopy extends CopySummary {
  /** A result of `toStoredMessage`. */
  readonly message: unknown;
  readonly handler: string;
  readonly publishedMs: number;
  /** The ids that the forwarding worker starts with its own version. */
  readonly startedIds: readonly string[];
}

export interface ForwardingPlan {
  /** The newer versions whose triggers this process lacks. */
  readonly targets: readonly number[];
  /** The newest of the newer versions, whose topic schema may accept more messages. */
  readonly newest: number | undefined;
  /** The newer versions that have no worker, and no room for another copy. */
  readonly full: ReadonlySet<number>;
  /** The newer versions that may find other workflow ids in a message than this process does. */
  readonly withOtherIds: ReadonlySet<number>;
  /** The keys of the messages whose copies have yet to reach the runs of this process's versions. */
  readonly waitingKeys: ReadonlySet<string | undefined>;
}

/** No worker can have only versions older than the first. */
export function hasTriggerRecord({ options: { version, triggers = [] } }: DeclaredWorkflow): boolean {
  return version > 1 && triggers.length > 0;
}

export function triggerControllersOf(records: WorkflowRecords): Controllers<TriggerState, MessageCopy> {
  return records.controllers('triggers');
}

export function triggerRecordKey(name: string, version: number): WorkflowKey {
  return recordKeyOf('triggers', name, String(version));
}

/** Tells older workers about the triggers. @throws store errors */
export async function registerTriggers(
  workflow: DeclaredWorkflow,
  deps: Pick<IntakeDependencies, 'records' | 'wake'>,
): Promise<void> {
  const { version } = workflow.options;
  const key = triggerRecordKey(workflow.name, version);
  await triggerControllersOf(deps.records.quiet).registerForVersion(key, version, stateOf(workflow));
  deps.wake(key, false);
}

function stateOf(workflow: DeclaredWorkflow): TriggerState {
  const subscriptions = [...triggerSubscriptionsOf([workflow]), ...callbackSubscriptionsOf(workflow.name, [workflow])];
  const reachRuns = subscriptions.filter(({ versions }) => versions[0]?.triggers.some(({ kind }) => kind !== 'start'));
  return {
    schemas: Object.fromEntries(reachRuns.map((each) => [each.name, schemaIdOf(each)])),
    fingerprints: Object.fromEntries(subscriptions.map((each) => [each.name, fingerprintOf(each)])),
    idFunctions: Object.fromEntries(subscriptions.map((each) => [each.name, idFunctionsOf(each)])),
  };
}

/** A schema that does not reveal its shape may differ in each version. */
function schemaIdOf({ first: { topic }, versions: [newest] }: AnySubscription): string {
  return topic.schema === undefined
    ? ''
    : (hashOfSchema(topic.schema) ?? `version ${newest?.workflow.options.version}`);
}

function readsAlike(subscription: AnySubscription, { fingerprints, schemas }: TriggerState): boolean {
  const schemaId = schemas?.[subscription.name];
  return (
    fingerprints[subscription.name] === fingerprintOf(subscription) &&
    (schemaId === undefined || schemaId === schemaIdOf(subscription))
  );
}

function idFunctionsOf({ versions: [newest] }: AnySubscription): readonly string[] {
  return newest?.triggers.map(({ id }) => shortHash(String(id))) ?? [];
}

/** Covers the options of the newest version's triggers, including the source text of their functions. */
function fingerprintOf({ versions: [newest] }: AnySubscription): string {
  const describe = (trigger: WorkflowTrigger): string[] =>
    Object.entries(trigger)
      .filter(([option]) => !OPTIONS_OUTSIDE_FINGERPRINT.includes(option))
      .map(String)
      .toSorted();
  return shortHash(newest?.triggers.map(describe));
}

/** @throws store errors */
export async function planForwarding(
  name: string,
  subscription: AnySubscription,
  backlogs: ForwardingBacklogs,
  deps: IntakeDependencies,
): Promise<ForwardingPlan> {
  const controllers = triggerControllersOf(deps.records);
  const versions = deps.versions(name);
  const plan = {
    targets: [] as number[],
    newest: undefined as number | undefined,
    full: new Set<number>(),
    withOtherIds: new Set<number>(),
    waitingKeys: new Set<string | undefined>(),
  };
  const addNewerVersion = async (record: ControllerOutline, state: TriggerState): Promise<void> => {
    const { version, wakeMs } = record;
    plan.newest = Math.max(plan.newest ?? 0, version);
    if (!readsAlike(subscription, state)) plan.targets.push(version);
    const ownHashes = idFunctionsOf(subscription);
    if (!state.idFunctions[subscription.name]?.every((hash) => ownHashes.includes(hash))) {
      plan.withOtherIds.add(version);
    }
    if (wakeMs === state.idleUntilMs) return;
    const { isFull, unreadKeys } = await backlogs.statusOf(record, deps);
    if (isFull) plan.full.add(version);
    for (const key of unreadKeys) plan.waitingKeys.add(key);
  };
  const records = await controllers.list(name, MAX_LISTED_VERSIONS);
  // Older workers must know a version's triggers before this worker starts a run with it.
  for (const workflow of versions.filter(isRunnable).filter(hasTriggerRecord)) {
    if (!records.some(({ version }) => version === workflow.options.version)) await registerTriggers(workflow, deps);
  }
  for (const record of records) {
    const { version, state, wakeMs } = record;

    const { fingerprints, idFunctions = {}, idleUntilMs } = state;
    if (fingerprints?.[subscription.name] === undefined) continue;
    if (versions.every(({ options }) => options.version < version)) {
      await addNewerVersion(record, { ...state, fingerprints, idFunctions });
    }
    if (wakeMs === idleUntilMs || findVersion(versions.filter(isRunnable), version) === undefined) continue;
    const key = triggerRecordKey(name, version);
    const copies = await controllers.commands(key);
    for (const copy of copies) plan.waitingKeys.add(copy.key);
    if (copies.length > 0) deps.wake(key, false);
  }
  return plan;
}

/** @param ownEvents undefined if this worker cannot read the message. @throws store errors */
export async function forwardMessage(
  key: WorkflowKey,
  message: Delivery,
  encoded: ArrivedMessage,
  ownEvents: readonly EventMessage[] | undefined,
  deps: IntakeDependencies,
): Promise<void> {
  const command: MessageCopy = {
    message: toStoredMessage(message, encoded),
    handler: message.handler,
    key: message.key,
    publishedMs: Math.max(message.publishTimeMs, encoded.deliverAtMs ?? 0),
    startedIds: ownEvents?.flatMap(({ kind, id }) => (kind === 'start' ? id : [])) ?? [],
    ...(ownEvents === undefined && { isUnread: true }),
  };
  const eventId = `${message.handler}/${messageIdentityOf(message)}/${message.publishTimeMs}`;
  const copy = { eventId, command, nowMs: deps.clock.now() };
  if (await triggerControllersOf(deps.records).sendIfExists(key, copy)) return;
  // The next delivery finds the version registered again, or gone.
  throw new Error(`the triggers of version ${key.id} were removed while a message was forwarded to them`);
}

/** Returns the publish time of the oldest copy that waits for a version of this worker. @throws store errors */
export async function oldestForwardedMs(
  name: string,
  deps: Pick<IntakeDependencies, 'records' | 'versions'>,
): Promise<number | undefined> {
  let oldestMs: number | undefined;
  for (const { options } of deps.versions(name).filter(hasTriggerRecord)) {
    const key = triggerRecordKey(name, options.version);
    for (const { publishedMs } of await triggerControllersOf(deps.records.quiet).commands(key)) {
      oldestMs = Math.min(oldestMs ?? Infinity, publishedMs);
    }
  }
  return oldestMs;
}

export function createTriggerController(
  key: WorkflowKey,
  deps: TriggerControllerDependencies,
): Controller<TriggerState, MessageCopy> {
  const name = workflowOfRecord(key);
  const workflow = findVersion(deps.versions(name), Number(key.id));
  return async (_state, copies) => {
    // Only a custom store that ignores the version filter grants this lease.
    if (workflow === undefined) {
      throw new Error(`version ${key.id} of workflow "${name}" is not registered on this worker`);
    }
    const keptCommands: MessageCopy[] = [];
    for (const copy of copies) {
      const error = await applyCopy(workflow, copy, deps);
      if (error !== undefined && !(await deadLetterCopy(copy, error, deps))) keptCommands.push(copy);
    }
    if (keptCommands.length > 0) {
      return { state: stateOf(workflow), keptCommands, nextRunAt: deps.clock.now() + DEAD_LETTER_RETRY_MS };
    }
    const idleUntilMs = deps.clock.now() + TRIGGER_IDLE_PASS_MS;
    return { state: { ...stateOf(workflow), idleUntilMs }, nextRunAt: idleUntilMs };
  };
}

/** Dead-letters the copies that no worker has read. @returns whether all may be deleted. @throws store errors */
export async function deadLetterUnreadCopies(key: WorkflowKey, deps: DeadLetterDependencies): Promise<boolean> {
  const copies = await triggerControllersOf(deps.records.quiet).commands(key).catch(ignoreUnreadableData);
  const error = new Error(`an older version cannot read the message, and version ${key.id} has no worker`);
  for (const copy of copies ?? []) {
    if (copy.isUnread === true && !(await deadLetterCopy(copy, error, deps))) return false;
  }
  return copies !== undefined;
}

/** @returns whether the copy may be deleted */
async function deadLetterCopy(
  { handler, message }: MessageCopy,
  error: Error,
  deps: DeadLetterDependencies,
): Promise<boolean> {
  const { message: delivery, encoded } = fromStoredMessage(message);
  const letters = deps.deadLettersOf(handler);
  const fields = { handler, topic: delivery.topic, messageId: delivery.originId, error };
  deps.logger.error('workflow trigger rejected a message that an older worker had forwarded', fields);
  return letters !== undefined && (await letters.publishCopy(encoded, error)) === undefined;
}

/** @returns why the message was rejected */
async function applyCopy(
  workflow: DeclaredWorkflow,
  copy: MessageCopy,
  deps: IntakeDependencies,
): Promise<Error | undefined> {
  const {
    name,
    options: { version },
  } = workflow;
  const upToOwn = deps.versions(name).filter(({ options }) => options.version <= version);
  const served = copy.isUnread ? upToOwn : [workflow];
  const callbacks = callbackSubscriptionsOf(name, served).find((each) => each.name === copy.handler);
  if (callbacks !== undefined) return applyCopyOfAnswer(workflow, callbacks, copy, deps);
  const { message, encoded } = fromStoredMessage(copy.message);
  const subscription = triggerSubscriptionsOf(upToOwn).find((each) => each.name === copy.handler);
  if (subscription === undefined) return copy.isUnread && new Error(`version ${version} no longer has this trigger`);
  let decoded: Delivery;
  let versions: readonly VersionEvents[];
  try {
    decoded = withPayload(message, await decodeForTrigger(subscription.first, encoded));
    versions = (await eventsByVersion(subscription, decoded, () => encoded)).map((each) => ({
      ...each,
      events: applyCreationHooks(name, each.events, message, deps),
    }));
  } catch (error) {
    return toError(error);
  }
  const selected = copy.isUnread
    ? await selectEvents(name, versions, [], deps)
    : await selectEventsOfVersion(workflow, versions, copy, deps);
  const events = selected.map((event) => (event.kind === 'start' ? { ...event, version } : event));
  const late = new LateEvents(name, subscription, decoded, () => encoded, deps);
  const reason = await storeTriggerEvents(name, withPublishTime(events, copy.publishedMs), message, late, deps);
  if (reason !== undefined || late.isEmpty) return reason;
  // Only a handler can carry out an outcome.
  return new Error('the message came too late for its workflow during a deploy; redrive it to the "onLate" function');
}

async function applyCopyOfAnswer(
  { name, options: { version } }: DeclaredWorkflow,
  subscription: CallbackSubscription,
  copy: MessageCopy,
  deps: IntakeDependencies,
): Promise<Error | undefined> {
  const { message, encoded } = fromStoredMessage(copy.message);
  const keyed = await decodeForTrigger(subscription.first, encoded)
    .then((payload) => keyedEventOf(subscription, withPayload(message, payload), () => encoded, copy.publishedMs))
    .catch(toError);
  if (isSkip(keyed)) return undefined;
  if (!('keyIds' in keyed)) return keyed;
  return storeKeyedEvent(name, keyed, copy.isUnread ? undefined : { only: version }, deps);
}

/** The forwarding worker has served the runs of its own versions, apart from the cancellations that it does not know. */
async function selectEventsOfVersion(
  { name, options: { version } }: DeclaredWorkflow,
  [own, ...older]: readonly VersionEvents[],
  copy: MessageCopy,
  deps: IntakeDependencies,
): Promise<readonly EventMessage[]> {
  const selected: EventMessage[] = [];
  for (const event of own?.events ?? []) {
    const runVersion = await versionOfRun({ name, id: event.id }, deps);
    // This version may give another id to the run that the forwarding worker has started.
    const isHandled = event.kind === 'start' ? copy.startedIds.length > 0 : copy.startedIds.includes(event.id);
    const applies = runVersion === undefined ? !isHandled : runVersion === version;
    const ofRun = older.find(({ workflow }) => workflow.options.version === runVersion);
    const isOlderRun = runVersion !== undefined && runVersion < version;
    const cancelsOlderRun =
      event.kind === 'cancel' && isOlderRun && eventsForRun(event.id, ofRun, [event]).includes(event);
    if (applies || cancelsOlderRun) selected.push(event);
  }
  return selected;
}
