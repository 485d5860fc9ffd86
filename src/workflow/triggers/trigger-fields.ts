// The schema of a trigger's topic drops the fields that it does not know. A start keeps those that a later release has
// added to the input, so that a worker of that release takes the run. If that is impossible, the message waits for the
// rollout. A field of which the worker cannot tell whether a release needs it is dropped with a warning.
import type { Delivery } from '../../core/handler/delivery.js';
import type { EncodedPayload } from '../../core/message/codec.js';
import { defer, type Outcome } from '../../core/outcome/outcome.js';
import { fieldsOfLaterReleases, findUnknownField, withDroppedFields } from '../rollouts/input-fields.js';
import type { LiveTrait, ReleasePresence } from '../rollouts/release-presence.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { fromStoredValue, toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { WorkflowTrigger } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import { mayAwaitRollout } from '../rollouts/rollout-wait.js';
import { STRIPPED_FIELD_WARNING, warnOnce } from '../values/field-warnings.js';
import { findStrippedFields } from '../values/stripped-fields.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { publishedMsOf } from './trigger-lag-tracker.js';
import { ROLLOUT_RETRY_MS } from './trigger-schemas.js';
import {
  decodeWithoutSchema,
  versionOfRun,
  type AnySubscription,
  type TriggerSubscription,
} from './trigger-versions.js';

const DEFERRED_WARNING =
  'this worker would drop a field of a trigger message, which waits for the release that keeps it; finish the rollout or roll it back';

/** Applies only if the payload is the input. Otherwise, only the later code can compute the input. @throws store errors */
export async function withAddedInputFields(
  events: readonly EventMessage[],
  { versions: [newest], first }: TriggerSubscription,
  encoded: () => EncodedPayload,
  presence: ReleasePresence | undefined,
): Promise<readonly EventMessage[]> {
  if (newest === undefined || presence === undefined || !events.some(({ kind }) => kind === 'start')) return events;
  const { input: schema } = newest.workflow.options;
  const changesPayload = (trigger: WorkflowTrigger): boolean =>
    trigger.kind === 'start' && (trigger.input !== undefined || trigger.topic.schema !== schema);
  if (newest.triggers.some(changesPayload)) return events;
  await presence.refreshIfOld();
  const later = fieldsOfLaterReleases(newest.workflow, presence.traits);
  if (later.length === 0) return events;
  const raw = await decodeWithoutSchema(first, encoded());
  return events.map((event) => {
    if (event.kind !== 'start') return event;
    const input = withDroppedFields(fromStoredValue(event.input), raw, fieldsOfSchema(schema).fields, later);
    return { ...event, input: toStoredValue(input, 'the workflow input') };
  });
}

export interface TriggerMessage {
  readonly subscription: AnySubscription;
  readonly message: Delivery;
  readonly encoded: () => EncodedPayload;
}

/**
 * Call before a message is stored. Defers it if a live release would keep a field, or warns if one might.
 * @param events the starts and signals that this worker would store
 * @param isForwarded the runs of a newer version receive a copy of the message
 * @throws store errors
 */
export async function guardAddedFields(
  { subscription, message, encoded }: TriggerMessage,
  events: readonly EventMessage[],
  isForwarded: boolean,
  deps: IntakeDependencies,
): Promise<Outcome | undefined> {
  const { first, versions } = subscription;
  const workflow = versions[0]?.workflow;
  const presence = workflow && deps.presenceOf?.(workflow.name);
  if (workflow === undefined || presence === undefined) return undefined;
  await presence.refreshIfOld();
  const { traits } = presence;
  if (traits.every(({ isOwn }) => isOwn)) return undefined;
  const raw = await decodeWithoutSchema(first, encoded());
  const stripped = hasLaterSchema(subscription, traits)
    ? findStrippedFields(first.topic.schema, raw, message.payload)
    : [];
  const starts = events.filter((event) => event.kind === 'start');
  // A signal that arrives before its run cannot be left to that run's version.
  const fieldOfEarlySignal = isForwarded && starts.length === 0 ? stripped[0] : undefined;
  const lostField = (event: EventMessage): string | undefined =>
    event.kind === 'start' ? findLostInputField(workflow, event.input, raw, traits) : fieldOfEarlySignal;
  const lost = await findLossOfNewRun(workflow, events, lostField, deps);
  if (lost !== undefined) return deferOrWarn(workflow, lost, message, deps);
  const isKept =
    starts.length === 0 ? isForwarded : starts.every(({ input }) => hasLaterField(workflow, input, traits));
  for (const field of isKept ? [] : stripped) {
    warnOnce({ workflow, record: events[0] }, deps.logger, STRIPPED_FIELD_WARNING, field);
  }
  return undefined;
}

interface LostField {
  readonly id: string;
  readonly field: string;
}

async function findLossOfNewRun(
  { name }: DeclaredWorkflow,
  events: readonly EventMessage[],
  lostField: (event: EventMessage) => string | undefined,
  deps: IntakeDependencies,
): Promise<LostField | undefined> {
  for (const event of events) {
    const { id } = event;
    const field = lostField(event);
    if (field !== undefined && (await versionOfRun({ name, id }, deps)) === undefined) return { id, field };
  }
  return undefined;
}

function deferOrWarn(
  workflow: DeclaredWorkflow,
  { id, field }: LostField,
  message: Delivery,
  { clock, logger }: IntakeDependencies,
): Outcome | undefined {
  const waits = mayAwaitRollout(publishedMsOf(message), clock.now());
  warnOnce({ workflow, record: { id } }, logger, waits ? DEFERRED_WARNING : STRIPPED_FIELD_WARNING, field);
  return waits ? defer(ROLLOUT_RETRY_MS, 'another release would keep a field that this worker drops') : undefined;
}

function hasLaterSchema({ name }: AnySubscription, traits: readonly LiveTrait[]): boolean {
  const schemas = traits.flatMap((each) => (each.kind === 'trigger-schema' && each.handler === name ? each : []));
  const own = schemas.findIndex(({ isOwn }) => isOwn);
  return schemas.slice(own + 1).some(({ hash }) => hash !== schemas[own]?.hash);
}

/** Whether a later release of this version will take the run. */
function hasLaterField(workflow: DeclaredWorkflow, input: unknown, traits: readonly LiveTrait[]): boolean {
  const { fields } = fieldsOfSchema(workflow.options.input);
  return findUnknownField(input, fields, fieldsOfLaterReleases(workflow, traits)) !== undefined;
}

function findLostInputField(
  workflow: DeclaredWorkflow,
  input: unknown,
  raw: unknown,
  traits: readonly LiveTrait[],
): string | undefined {
  if (hasLaterField(workflow, input, traits)) return undefined;
  const { version, input: schema } = workflow.options;
  const ofNewerVersions = traits.flatMap((each) =>
    each.kind === 'input-fields' && each.version > version ? [each.fields] : [],
  );
  return findUnknownField(raw, fieldsOfSchema(schema).fields, [
    ...fieldsOfLaterReleases(workflow, traits),
    ...ofNewerVersions,
  ]);
}
