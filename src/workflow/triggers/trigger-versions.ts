// All versions of a workflow share their trigger subscriptions. The newest version starts runs, and each run receives
// the signals and cancellations that its own version describes.
//
// `trigger-forwarding.ts` passes messages to the versions that a worker lacks.
import type { Delivery } from '../../core/handler/delivery.js';
import type { EncodedPayload } from '../../core/message/codec.js';
import { revealRoundedIntegers } from '../../core/message/rounded-integers.js';
import type { Skip } from '../../core/outcome/outcome.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { decodePayload, DecodeFailure } from '../../handlers/base/payload.js';
import { allowsReuse } from '../define/id-reuse-policy.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { CANCELLATION_NAME, namesSentBy, type TriggerById, type WorkflowTrigger } from '../define/triggers.js';
import { eventTopicName, type EventMessage, type InboxMessage } from '../events/event-message.js';
import { takesSignal, type ValidationDependencies } from '../intake/event-validation.js';
import { idReuseOf } from '../intake/id-reuse/id-reuse.js';
import { isSkip } from './trigger-address.js';
import { eventOf } from './trigger-events.js';
import { withoutRepeatedTransform } from './trigger-transforms.js';

/** The triggers of one version on one subscription. */
export interface VersionTriggers<Trigger = TriggerById> {
  readonly workflow: DeclaredWorkflow;
  readonly triggers: readonly Trigger[];
}

export interface TriggerSubscription<Trigger = TriggerById> {
  /** The name of the handler. */
  readonly name: string;
  /** Supplies the topic, its schema and the subscription's settings. */
  readonly first: Trigger;
  /** Every registered version, newest first. */
  readonly versions: readonly VersionTriggers<Trigger>[];
}

export type AnySubscription = TriggerSubscription<WorkflowTrigger>;

export interface VersionEvents extends VersionTriggers {
  readonly events: readonly EventMessage[];
  /** The result of the first trigger that has ignored the message. */
  readonly skipped: Skip | undefined;
}

/** @param versions newest first */
export function triggerSubscriptionsOf(versions: readonly DeclaredWorkflow[]): readonly TriggerSubscription[] {
  const firstByName = new Map<string, TriggerById>();
  for (const [i, workflow] of versions.entries()) {
    for (const trigger of triggersById(workflow)) {
      const name = handlerNameOf(workflow, trigger);
      if (!firstByName.has(name) && (i === 0 || trigger.kind !== 'start')) firstByName.set(name, trigger);
    }
  }
  return [...firstByName].map(([name, first]) => ({
    name,
    first,
    versions: versions.map((workflow) => ({
      workflow,
      triggers: triggersById(workflow).filter((trigger) => handlerNameOf(workflow, trigger) === name),
    })),
  }));
}

/** The triggers of callbacks have handlers of their own. */
function triggersById({ options: { triggers = [] } }: DeclaredWorkflow): readonly TriggerById[] {
  return triggers.filter((trigger) => trigger.kind !== 'callback');
}

export function handlerNameOf(
  { name }: DeclaredWorkflow,
  { subscription = eventTopicName(name), topic }: WorkflowTrigger,
): string {
  return `${subscription}:${topic.name}`;
}

/** Reads a message with the codec and schema of another version. @throws PulseworkError PAYLOAD_UNDECODABLE */
export async function decodeForTrigger({ topic }: WorkflowTrigger, encoded: EncodedPayload): Promise<unknown> {
  const payload = await decodePayload(encoded, topic);
  if (payload instanceof DecodeFailure) throw payload.error;
  return payload;
}

/** For comparing fields. The schemas have already shown that they ignore any rounded integer. */
export async function decodeWithoutSchema(trigger: WorkflowTrigger, encoded: EncodedPayload): Promise<unknown> {
  const topic = { ...trigger.topic, schema: undefined };
  return revealRoundedIntegers(await decodeForTrigger({ ...trigger, topic }, encoded));
}

/** Copies the getters of a delivery too. */
export function withPayload(message: Delivery, payload: unknown): Delivery {
  const { originId, position, signal } = message;
  return { ...message, originId, position, signal, payload };
}

/**
 * Gives each version the message as its own schema parses it. A version that cannot read it has no result, because the
 * message may have a form that only the newest triggers know.
 * @throws the errors of the newest version that has triggers on the subscription
 */
export function readByVersion<Trigger extends WorkflowTrigger, Result>(
  { first, versions }: TriggerSubscription<Trigger>,
  message: Delivery,
  encoded: () => EncodedPayload,
  read: (active: VersionTriggers<Trigger>, own: Delivery) => Promise<Result>,
): Promise<(Result | undefined)[]> {
  return Promise.all(
    versions.map(async ({ workflow, triggers }, i) => {
      const active = triggers.filter(({ kind }) => i === 0 || kind !== 'start');
      const [trigger = first] = active;
      try {
        const isParsed = trigger.topic.schema === first.topic.schema;
        const own = isParsed ? message : withPayload(message, await decodeForTrigger(trigger, encoded()));
        return await read({ workflow, triggers: active }, own);
      } catch (error) {
        if (triggers.includes(first)) throw error;
        return undefined;
      }
    }),
  );
}

/** @throws as `readByVersion` does */
export async function eventsByVersion(
  subscription: TriggerSubscription,
  message: Delivery,
  encoded: () => EncodedPayload,
): Promise<VersionEvents[]> {
  const results = await readByVersion(subscription, message, encoded, async ({ workflow, triggers }, own) => {
    const events: EventMessage[] = [];
    let skipped: Skip | undefined;
    for (const trigger of triggers) {
      const event = await eventOf(trigger, own, workflow);
      const payload = { output: own.payload, readUnparsed: () => decodeWithoutSchema(trigger, encoded()) };
      if (isSkip(event)) skipped ??= event;
      else events.push(await withoutRepeatedTransform(event, trigger, workflow, payload));
    }
    return { events, skipped };
  });
  // The newest triggers stand in for those that cannot read the message.
  return subscription.versions.map(({ workflow, triggers }, i) => ({
    workflow,
    triggers: results[i] === undefined ? [] : triggers,
    events: results[i]?.events ?? [],
    skipped: results[i]?.skipped,
  }));
}

/**
 * Selects the events that apply to the runs that exist now.
 * @param forwardedTo the versions that receive a copy of the message, and signal their runs themselves
 */
export async function selectEvents(
  name: string,
  [newest, ...older]: readonly VersionEvents[],
  forwardedTo: readonly number[],
  deps: ValidationDependencies,
): Promise<readonly EventMessage[]> {
  const latest = newest?.events ?? [];
  if (older.length === 0 && forwardedTo.length === 0) return latest;
  const selected: EventMessage[] = latest.filter(({ kind }) => kind === 'start');
  const forRuns = [...latest, ...older.flatMap(({ events }) => events)].filter(({ kind }) => kind !== 'start');
  for (const id of new Set(forRuns.map((event) => event.id))) {
    const version = await versionOfRun({ name, id }, deps);
    if (version !== undefined && forwardedTo.includes(version)) continue;
    selected.push(
      ...eventsForRun(
        id,
        older.find(({ workflow }) => workflow.options.version === version),
        latest,
      ),
    );
  }
  return selected;
}

/** Returns undefined if a start would begin a new run under the id. */
export async function versionOfRun(key: WorkflowKey, deps: ValidationDependencies): Promise<number | undefined> {
  const record = await deps.records.runs.getOutline(key);
  return record === undefined || allowsReuse(idReuseOf({ record }, deps.versions(key.name)), record.status)
    ? undefined
    : record.version;
}

/** The signals and cancellations for one run. An older version may leave its triggers to the newest one. */
export function eventsForRun(
  id: string,
  own: VersionEvents | undefined,
  latest: readonly EventMessage[],
): readonly EventMessage[] {
  const isForRun = (event: EventMessage): event is InboxMessage => event.kind !== 'start' && event.id === id;
  if (own === undefined) return latest.filter(isForRun);
  if (own.events.some(isForRun)) return own.events.filter(isForRun);
  const described = new Set(namesSentBy(own.triggers));
  const isInherited = ({ kind, name = '' }: InboxMessage): boolean =>
    kind === 'cancel' ? !described.has(CANCELLATION_NAME) : !described.has(name) && takesSignal(own.workflow, name);
  return latest.filter(isForRun).filter(isInherited);
}
