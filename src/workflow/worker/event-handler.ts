// Consumes a workflow's event topic. Stores each event in the inbox and wakes the workflow; never runs steps.
import { PulseworkError, isRefusedForGood, toError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import { defineHandler } from '../../core/handler/handler-definition.js';
import { hours, seconds } from '../../core/base/options.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { defer, dependencyDown, poison, success } from '../../core/outcome/outcome.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { journalError } from '../../core/records/workflow-journal.js';
import type { WorkflowEvent, WorkflowKey, WorkflowParent } from '../../ports/workflow-store.js';
import type { ActivationParts } from './activation-parts.js';
import type { ChildEnd, EventMessage } from '../events/event-message.js';
import { EVENT_SUBSCRIPTION, eventTopic, eventTopicName } from '../events/event-message.js';
import type { PlannedWorkflow } from '../define/planned-workflow.js';
import { checkedStored } from '../define/planned-workflow.js';
import { WorkflowError, keyOf } from '../define/workflow-errors.js';

/** How long a signal is kept if it arrives before its workflow starts. */
export const EARLY_SIGNAL_MS = hours(24);

export interface EventHandlerParts extends Pick<
  ActivationParts,
  'store' | 'clock' | 'logger' | 'newSeed' | 'feed' | 'telemetry'
> {
  readonly storeName: string;
  /** The registered versions of this workflow, newest first. */
  readonly versions: readonly PlannedWorkflow[];
  readonly onEvent: (key: WorkflowKey) => void;
}

/** Delay for a start that needs a newer version. Old workers disappear as the deploy completes. */
const DEFER_START_MS = seconds(5);

type StartEvent = Extract<EventMessage, { kind: 'start' }>;

export function eventHandler(name: string, parts: EventHandlerParts): HandlerDefinition {
  const told = new Set<number | undefined>();
  const later = ({ id, version }: StartEvent): Outcome => {
    const what = 'workflow start deferred until a worker with the requested version receives it';
    if (!told.has(version)) parts.logger.warn(what, { workflow: name, id, version });
    told.add(version);
    return defer(
      DEFER_START_MS,
      `version ${version} of workflow ${keyOf({ name, id })} is not registered on this worker`,
    );
  };
  return defineHandler({
    name: eventTopicName(name),
    source: eventTopic(name),
    subscription: EVENT_SUBSCRIPTION,
    // Preserve the order of events for each workflow id.
    type: 'key-shared',
    ordering: 'key',
    handle: (delivery) => {
      const { payload } = delivery;
      const isLater = payload.kind === 'start' && versionToStart(payload, parts.versions) === undefined;
      return isLater ? later(payload) : handled(name, delivery, parts);
    },
  });
}

async function handled(
  name: string,
  { payload, properties }: Delivery<EventMessage>,
  parts: EventHandlerParts,
): Promise<Outcome> {
  const key = { name, id: payload.id };
  const context = parts.telemetry.contextOf(properties);
  try {
    const problem = await problemOf(key, payload, parts);
    if (problem !== undefined) {
      const error = new PulseworkError('WORKFLOW_VALUE_INVALID', `workflow ${keyOf(key)}: ${problem}`);
      return rejectEvent(key, payload, error, parts);
    }
    if (payload.kind !== 'start') await happened(key, payload, context, parts);
    else if (!(await started(key, payload, context, parts))) return await handleExisting(key, payload, parts);
  } catch (error) {
    if (isRefusedForGood(error)) return rejectEvent(key, payload, toError(error), parts);
    return dependencyDown(`workflow store ${parts.storeName}`, { reason: toError(error) });
  }
  parts.onEvent(key);
  return success();
}

/** Dead-letters an invalid event. A rejected child start is reported to the waiting parent instead. */
function rejectEvent(key: WorkflowKey, event: EventMessage, error: Error, { logger }: EventHandlerParts): Outcome {
  if (event.kind !== 'start' || event.parent === undefined) return poison(error);
  const { name, id, run, at } = event.parent;
  logger.error('child workflow could not be started', {
    workflow: key.name,
    id: key.id,
    parent: keyOf(event.parent),
    error,
  });
  const eventId = `workflow/${key.name}/${key.id}/refused/${name}/${id}/${run}/${at}`;
  const payload: ChildEnd = { run, at, error: journalError(error) };
  return success(eventTopic(name).message({ v: 1, id, kind: 'child-ended', eventId, payload }, { key: id }));
}

/** Usually a duplicate start. If this parent did not start the workflow, fail the child: it would never report back. */
async function handleExisting(key: WorkflowKey, event: StartEvent, parts: EventHandlerParts): Promise<Outcome> {
  parts.onEvent(key);
  const { parent } = event;
  if (parent === undefined || (await isChildOf(parent, key, parts))) return success();
  const rule = `workflow ${keyOf(key)} already exists and was not started by this parent; use a different child id`;
  return rejectEvent(key, event, new WorkflowError('WORKFLOW_FAILED', rule, { workflow: key }), parts);
}

/** Also true if the workflow does not exist. */
async function isChildOf(parent: WorkflowParent, key: WorkflowKey, parts: EventHandlerParts): Promise<boolean> {
  const known = await parts.store('reading a workflow', (store) => store.get(key));
  if (known === undefined) return true;
  const { name, id, run, at } = known.parent ?? {};
  return name === parent.name && id === parent.id && run === parent.run && at === parent.at;
}

/** @returns whether the workflow was created */
async function started(
  key: WorkflowKey,
  event: StartEvent,
  context: MessageProperties | undefined,
  parts: EventHandlerParts,
): Promise<boolean> {
  const { input, attributes = {}, parent } = event;
  const version = versionToStart(event, parts.versions)?.options.version ?? 0;
  const kept = context === undefined ? {} : { context };
  const workflow = { version, input, seed: parts.newSeed(), attributes, parent, ...kept };
  const atMs = parts.clock.now();
  const isNew = await parts.store('starting a workflow', (store) => store.start(key, workflow, atMs));
  if (!isNew || !parts.feed.hasListeners) return isNew;
  const progress = { workflow: key.name, id: key.id, run: 1, atMs, kind: 'started', version } as const;
  parts.feed.tell(progress);
  return true;
}

async function happened(
  key: WorkflowKey,
  { eventId, kind, name, payload, parent }: Exclude<EventMessage, StartEvent>,
  context: MessageProperties | undefined,
  parts: EventHandlerParts,
): Promise<void> {
  // Callers choose signal event ids and may use the same id for signals with different names.
  const ownId = kind === 'signal' ? `${name}/${eventId}` : eventId;
  const event = { eventId: ownId, kind, name, payload, ...(context !== undefined && { context }) };
  const times = { nowMs: parts.clock.now(), keepMs: EARLY_SIGNAL_MS };
  const answer =
    parent === undefined || (await isChildOf(parent, key, parts))
      ? await parts.store('storing a workflow event', (store) => store.append(key, event, times))
      : 'of another parent';
  if (answer === 'ended' || answer === 'unknown' || answer === 'of another parent')
    parts.logger.info('workflow event ignored', { workflow: key.name, id: key.id, event: kind, name, answer });
}

/** Returns the reason if the event is permanently invalid. */
async function problemOf(
  key: WorkflowKey,
  event: EventMessage,
  { versions, store }: EventHandlerParts,
): Promise<string | undefined> {
  if (event.kind === 'start') {
    const checked = await checkedStored(versionToStart(event, versions)?.options.input, event.input);
    return 'problem' in checked ? `its input does not match the schema: ${checked.problem}` : undefined;
  }
  if (event.kind !== 'signal') return undefined;
  const problems = await Promise.all(versions.map(({ options }) => signalProblem(event, options.signals)));
  // An older version may accept a signal that the newest version rejects.
  if (problems.includes(undefined)) return undefined;
  const known = await store('reading a workflow', (kept) => kept.get(key));
  const isElsewhere = known !== undefined && !versions.some(({ options }) => options.version === known.version);
  return isElsewhere ? undefined : problems[0];
}

/**
 * Selects the version that validated the input, or the newest version if that one was removed.
 * @returns undefined if the requested version is newer than any on this worker
 */
function versionToStart({ version }: StartEvent, versions: readonly PlannedWorkflow[]): PlannedWorkflow | undefined {
  const [newest] = versions;
  if (version === undefined) return newest;
  const own = versions.find(({ options }) => options.version === version);
  return own ?? (version > (newest?.options.version ?? 0) ? undefined : newest);
}

async function signalProblem(
  { name = '', payload }: WorkflowEvent,
  signals: PlannedWorkflow['options']['signals'],
): Promise<string | undefined> {
  if (signals === undefined) return undefined;
  if (!Object.hasOwn(signals, name)) return `its definition does not declare the signal ${JSON.stringify(name)}`;
  const checked = await checkedStored(signals[name], payload);
  return 'problem' in checked
    ? `signal ${JSON.stringify(name)} does not match its schema: ${checked.problem}`
    : undefined;
}
