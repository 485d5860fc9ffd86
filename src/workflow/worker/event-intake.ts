// Validates an event and writes it to the store. Shared by the event topic, callers and the relay.
import { PulseworkError, isPermanentError, toError, type ErrorCode } from '../../core/base/errors.js';
import { hours } from '../../core/base/options.js';
import type { MessageProperties } from '../../core/message/properties.js';
import type { StepDonePayload } from '../../core/records/step-address.js';
import { hasEnded, toRedactedJournalError } from '../../core/records/workflow-journal.js';
import type {
  NewWorkflow,
  WorkflowEvent,
  WorkflowKey,
  WorkflowParent,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../ports/workflow-store.js';
import type { ActivationDependencies } from './activation-dependencies.js';
import type { ChildResult, EventMessage } from '../events/event-message.js';
import { allowsReuse, restartIfSignalsUnread, startNextRun } from './id-reuse.js';
import type { PlainDataWarning } from './plain-data-warning.js';
import type { IdReusePolicy } from '../define/definition.js';
import { permitsIdReuse, createSignalWithStartEvent, createStartRequestEvent } from '../events/start-requests.js';
import { describeLimitViolation } from '../events/event-limits.js';
import { updateNameOf } from '../events/update-events.js';
import { messageIdOf } from '../events/workflow-ids.js';
import { buildRetriedWorkflow } from '../replay/run-origin.js';
import { decodeEvent } from '../events/inbox-item.js';
import { validateStoredValue, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { WorkflowError, describeKey, workflowNotFoundError, wrongStateError } from '../define/workflow-errors.js';

/** How long a signal is kept if it arrives before its workflow starts. */
const EARLY_SIGNAL_RETENTION_MS = hours(24);
/** Errors that no single event can cause. */
const STORE_OUTAGE_CODES: readonly ErrorCode[] = ['STORE_FULL', 'STORE_NOT_WRITABLE', 'ALREADY_CLOSED'];

export interface IntakeDependencies extends Pick<
  ActivationDependencies,
  'store' | 'storeOnce' | 'clock' | 'logger' | 'newSeed' | 'feed' | 'telemetry'
> {
  readonly storeName: string;
  /** Only a worker has redaction rules. */
  readonly redact?: ActivationDependencies['redact'];
  /** Only a worker with a workflow codec has this. */
  readonly plainDataWarning?: PlainDataWarning | undefined;
  /** Returns the registered versions of a workflow, newest first. */
  versions(name: string): readonly DeclaredWorkflow[];
  /** Queues the workflow on this worker. */
  wake(key: WorkflowKey, terminates: boolean): void;
  /** Like `wake`, but lets the broker choose a worker if this one is busy. */
  dispatch(key: WorkflowKey, terminates: boolean): void;
}

/** `stored` includes duplicates and events that come too late. `unknown` means that the workflow does not exist. */
export type IntakeResult =
  | { readonly kind: 'stored' | 'unknown'; readonly ignoreReason?: 'exists' | 'ended' }
  | { readonly kind: 'invalid'; readonly error: Error }
  | { readonly kind: 'reply'; readonly parent: string; readonly reply: EventMessage };

const STORED_RESULT: IntakeResult = { kind: 'stored' };

/** How many workflows of each name a worker or client has started in its latest millisecond. */
const START_COUNTS_IN_LATEST_MILLISECOND = new WeakMap<
  IntakeDependencies,
  { readonly atMs: number; readonly counts: Map<string, number> }
>();

type StartEvent = Extract<EventMessage, { kind: 'start' }>;
type InboxMessage = Extract<EventMessage, WorkflowEvent>;

/** @throws store errors */
export async function storeEvent(
  name: string,
  event: EventMessage,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const key = { name, id: event.id };
  try {
    const problem = describeLimitViolation(event) ?? (await findValidationProblem(key, event, deps));
    if (problem !== undefined) {
      const error = new PulseworkError('WORKFLOW_VALUE_INVALID', `workflow ${describeKey(key)}: ${problem}`);
      const failure = toFailureEvent(event, error);
      if (failure !== undefined) return await appendEvent(key, failure, context, deps);
      return rejectEvent(key, event, error, deps);
    }
    if (event.kind === 'result') return await answerResultRequest(key, event, deps);
    if (event.kind === 'restart') return await handleRestartEvent(key, context, deps);
    if (event.kind !== 'start') return await appendEvent(key, event, context, deps);
    const result = await (permitsIdReuse(idReusePolicyOf(key, event, deps)) ? startWithIdReuse : startWithoutIdReuse)(
      key,
      event,
      context,
      deps,
    );
    return result === STORED_RESULT ? confirmStartIfDetached(event) : result;
  } catch (error) {
    if (isPermanentError(error)) return rejectEvent(key, event, toError(error), deps);
    throw error;
  }
}

async function startWithoutIdReuse(
  key: WorkflowKey,
  event: StartEvent,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  // The store buffers an early signal, so the workflow never runs without it.
  const signal = signalOfStartEvent(event);
  const sent = signal && (await appendEvent(key, signal, context, deps));
  if (sent?.kind === 'stored' && sent.ignoreReason === 'ended') return sent;
  return (await createWorkflow(key, buildNewWorkflow(key, event, context, deps), deps))
    ? STORED_RESULT
    : handleDuplicateStart(key, event, deps);
}

async function startWithIdReuse(
  key: WorkflowKey,
  event: StartEvent,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const policy = idReusePolicyOf(key, event, deps);
  const request = { ...toStartRequestEvent(key, event, deps), ...(context !== undefined && { context }) };
  const workflow = { ...buildNewWorkflow(key, event, context, deps), startId: request.eventId };
  const times = { nowMs: deps.clock.now(), keepMs: EARLY_SIGNAL_RETENTION_MS };
  // `previous` is read before the append that finds the request new, so two copies of a request cannot begin two runs.
  let previous: WorkflowSnapshot | undefined;
  while ((await deps.store('storing a workflow event', (store) => store.append(key, request, times))) === 'ended') {
    if (previous !== undefined && hasEnded(previous.record.status)) {
      const isRetriedChild = event.parent !== undefined && isChildOfEarlierRun(previous.record, event.parent, event);
      if (isRetriedChild || !allowsReuse(policy, previous.record.status))
        return startWithoutIdReuse(key, event, context, deps);
      if (await startNextRun(previous, policy, workflow, request, deps)) return STORED_RESULT;
    }
    previous = await deps.store('reading a workflow', (store) => store.read(key));
  }
  return (await createWorkflow(key, workflow, deps)) ? STORED_RESULT : handleDuplicateStart(key, event, deps);
}

function idReusePolicyOf(
  { name }: WorkflowKey,
  event: StartEvent | undefined,
  deps: IntakeDependencies,
): IdReusePolicy | undefined {
  const [newest] = deps.versions(name);
  return newest === undefined ? event?.idReuse : newest.options.idReuse;
}

function toStartRequestEvent(key: WorkflowKey, event: StartEvent, deps: IntakeDependencies): WorkflowEvent {
  const { signal, parent, parentSeed, input, attributes = {} } = event;
  if (parent !== undefined)
    return createStartRequestEvent(messageIdOf({ record: parent, idSeed: parentSeed }, parent.at));
  if (signal === undefined) return createStartRequestEvent(event.eventId ?? deps.newSeed());
  const { name, payload } = signal;
  const start = { version: resolveStartVersionNumber(key, event, deps), input, attributes };
  return createSignalWithStartEvent({ kind: 'signal', eventId: `${name}/${signal.eventId}`, name, payload, start });
}

async function handleRestartEvent(
  key: WorkflowKey,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const previous = await deps.store('reading a workflow', (store) => store.read(key));
  if (previous !== undefined)
    await restartIfSignalsUnread(previous, idReusePolicyOf(key, undefined, deps), context, deps);
  return STORED_RESULT;
}

/** Whether the event may have given its workflow something to do. */
export function wakesWorkflow(event: EventMessage, result: IntakeResult): boolean {
  return event.kind !== 'result' && (result.kind === 'stored' || (event.kind === 'start' && event.detached === true));
}

/** Confirms the start of a detached child to its parent. */
function confirmStartIfDetached({ parent, parentSeed, detached }: StartEvent): IntakeResult {
  if (detached !== true || parent === undefined) return STORED_RESULT;
  return buildReplyToParent(parent, `started/${parent.run}/${parent.at}@${parentSeed}`, {});
}

function buildReplyToParent(
  { name, id, run, at }: WorkflowParent,
  eventId: string,
  end: Pick<ChildResult, 'value' | 'error'>,
): IntakeResult {
  const payload: ChildResult = { run, at, isReply: true, ...end };
  return { kind: 'reply', parent: name, reply: { v: 1, id, kind: 'child-ended', eventId, payload } };
}

async function answerResultRequest(
  key: WorkflowKey,
  { eventId, parent }: Extract<EventMessage, { kind: 'result' }>,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const record = await deps.store('reading a workflow', (store) => store.get(key));
  // A workflow that this worker does not register may belong to a service with another store.
  if (record === undefined && deps.versions(key.name).length === 0) return { kind: 'unknown' };
  if (record !== undefined && !hasEnded(record.status)) return STORED_RESULT;
  const end =
    record === undefined
      ? { error: toRedactedJournalError(workflowNotFoundError(key)) }
      : { value: record.result, error: record.error };
  return buildReplyToParent(parent, `result/${eventId}`, end);
}

function signalOfStartEvent({ id, signal }: StartEvent): InboxMessage | undefined {
  return signal && { v: 1, id, kind: 'signal', eventId: signal.eventId, name: signal.name, payload: signal.payload };
}

/** Returns why a message must be dead-lettered, if it must. A dead letter is the only way to tell its sender. */
export function deadLetterReason(name: string, { id }: EventMessage, result: IntakeResult): Error | undefined {
  if (result.kind === 'invalid') return result.error;
  if (result.kind !== 'stored' || result.ignoreReason !== 'ended') return undefined;
  const remedy = 'a redrive delivers it only if the workflow is retried or deleted first';
  return wrongStateError({ name, id }, `has ended, so the signal was not delivered; ${remedy}`);
}

/** Distinguishes an outage from an event that cannot be stored, by writing a signal that expires immediately. */
export async function isStoreDown(error: unknown, deps: IntakeDependencies): Promise<boolean> {
  if (error instanceof PulseworkError && STORE_OUTAGE_CODES.includes(error.code)) return true;
  const probe: WorkflowEvent = { kind: 'signal', name: 'probe', eventId: deps.newSeed() };
  const times = { nowMs: deps.clock.now(), keepMs: 0 };
  try {
    await deps.storeOnce('probing the workflow store', (store) =>
      store.append({ name: 'pulsework/probe', id: 'probe' }, probe, times),
    );
    return false;
  } catch {
    return true;
  }
}

/** Replaces the unacceptable result of a child or remote step with a failure, because the workflow is waiting for it. */
function toFailureEvent(event: EventMessage, error: Error): InboxMessage | undefined {
  if (event.kind !== 'child-ended' && event.kind !== 'step-done') return undefined;
  const { run, at, attempt, isReply } = event.payload as StepDonePayload & ChildResult;
  const payload = {
    run,
    at,
    isReply,
    error: toRedactedJournalError(error),
    ...(event.kind === 'step-done' && { attempt, retry: false }),
  };
  return { v: 1, id: event.id, kind: event.kind, eventId: `invalid/${run}/${at}/${payload.attempt ?? 0}`, payload };
}

/** A rejected child start is reported to the waiting parent. */
function rejectEvent(
  key: WorkflowKey,
  event: EventMessage,
  error: Error,
  { logger, redact }: IntakeDependencies,
): IntakeResult {
  if (event.kind !== 'start' || event.parent === undefined) return { kind: 'invalid', error };
  const { name, id, run, at } = event.parent;
  logger.error('child workflow could not be started', {
    workflow: key.name,
    id: key.id,
    parent: describeKey(event.parent),
    error,
  });
  const eventId = `workflow/${key.name}/${key.id}/refused/${name}/${id}/${run}/${at}`;
  return buildReplyToParent(event.parent, eventId, { error: toRedactedJournalError(error, redact) });
}

/** Usually a duplicate start. If this parent did not start the workflow, fail the child: it would never report back. */
async function handleDuplicateStart(
  key: WorkflowKey,
  event: StartEvent,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const { parent } = event;
  if (parent === undefined) return { kind: 'stored', ignoreReason: 'exists' };
  const existing = await deps.store('reading a workflow', (store) => store.get(key));
  if (existing === undefined) return STORED_RESULT;
  const isSameSeed = existing.parentSeed === undefined || existing.parentSeed === event.parentSeed;
  if (isStartedBy(parent, existing) && isSameSeed)
    return hasEnded(existing.status) && event.detached !== true ? resendChildResult(existing, parent) : STORED_RESULT;
  if (isStaleChild(existing, parent, event) && (await restartChild(key, event, deps))) return STORED_RESULT;
  if (!hasEnded(existing.status) && isChildOfEarlierRun(existing, parent, event)) {
    // The child's end makes the parent send the start again.
    const about = { workflow: key.name, id: key.id, parent: describeKey(parent) };
    deps.logger.warn('child workflow starts again once its run from before the retry has ended', about);
    return { kind: 'stored', ignoreReason: 'exists' };
  }
  const rule = `workflow ${describeKey(key)} already exists and was not started by this parent; use a different child id`;
  return rejectEvent(key, event, new WorkflowError('WORKFLOW_FAILED', rule, { workflow: key }), deps);
}

/** The parent repeats a start while it has no result. The event has its original id, so a duplicate is dropped. */
function resendChildResult(record: WorkflowRecord, { name, id, run, at }: WorkflowParent): IntakeResult {
  const eventId = messageIdOf({ record, idSeed: record.seed }, 'ended');
  const payload: ChildResult = { run, at, value: record.result, error: record.error };
  return { kind: 'reply', parent: name, reply: { v: 1, id, kind: 'child-ended', eventId, payload } };
}

/** Whether the workflow is an ended child of this parent before its retry, or of a deleted parent with the same id. */
function isStaleChild(existing: WorkflowRecord, parent: WorkflowParent, event: StartEvent): boolean {
  if (!hasEnded(existing.status) || existing.parent?.name !== parent.name || existing.parent.id !== parent.id)
    return false;
  const isIdReused =
    existing.parentSeed !== event.parentSeed && (isStartedBy(parent, existing) || existing.parent.run > parent.run);
  return isIdReused || isChildOfEarlierRun(existing, parent, event);
}

function isChildOfEarlierRun({ parent: own }: WorkflowRecord, parent: WorkflowParent, { retry }: StartEvent): boolean {
  return retry !== undefined && own?.name === parent.name && own.id === parent.id && own.run < parent.run;
}

/** Runs a left-over child again. @returns false if the store cannot do that */
async function restartChild(key: WorkflowKey, event: StartEvent, deps: IntakeDependencies): Promise<boolean> {
  const source = await deps.store('reading a workflow', (store) => store.read(key));
  if (source === undefined) return createWorkflow(key, buildNewWorkflow(key, event, undefined, deps), deps);
  const { input, attributes = {}, parent, parentSeed } = event;
  const { record } = source;
  if (record.parentSeed === parentSeed) return true;
  const reusesResults = event.retry === 'resume' && JSON.stringify(input) === JSON.stringify(record.input);
  const fresh = {
    input,
    attributes,
    version: resolveStartVersionNumber(key, event, deps),
    retries: record.run,
    runOffset: record.run,
  };
  const next = {
    seed: deps.newSeed(),
    nowMs: deps.clock.now(),
    recordOverrides: { parent, parentSeed, ...(!reusesResults && fresh) },
  };
  const workflow = buildRetriedWorkflow(reusesResults ? source : { record, journal: [], inbox: [] }, next);
  // If the store returns false, a duplicate of this event was faster.
  return (await deps.store('starting a workflow', async (store) => store.restore?.(workflow))) !== undefined;
}

function resolveStartVersionNumber({ name }: WorkflowKey, event: StartEvent, deps: IntakeDependencies): number {
  return selectDefinitionToStart(event, deps.versions(name))?.options.version ?? event.version ?? 0;
}

/** Also true if the workflow does not exist. */
async function isChildOf(parent: WorkflowParent, key: WorkflowKey, deps: IntakeDependencies): Promise<boolean> {
  const existing = await deps.store('reading a workflow', (store) => store.get(key));
  return existing === undefined || isStartedBy(parent, existing);
}

function isStartedBy(parent: WorkflowParent, existing: WorkflowRecord): boolean {
  const { name, id, run, at } = existing.parent ?? {};
  return name === parent.name && id === parent.id && run === parent.run && at === parent.at;
}

function buildNewWorkflow(
  key: WorkflowKey,
  event: StartEvent,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): NewWorkflow {
  const { input, attributes = {}, parent, parentSeed } = event;
  const version = resolveStartVersionNumber(key, event, deps);
  const traceContext = context === undefined ? {} : { context };
  return {
    version,
    input,
    seed: deps.newSeed(),
    attributes,
    parent,
    ...traceContext,
    ...(parentSeed !== undefined && { parentSeed }),
  };
}

/** @returns whether the workflow was created */
async function createWorkflow(key: WorkflowKey, workflow: NewWorkflow, deps: IntakeDependencies): Promise<boolean> {
  const { version } = workflow;
  const atMs = deps.clock.now();
  const startRank = nextStartOrderTiebreaker(key.name, atMs, deps);
  const ranked = startRank > 0 ? { ...workflow, startRank } : workflow;
  const isNew = await deps.store('starting a workflow', (store) => store.start(key, ranked, atMs));
  if (!isNew || !deps.feed.hasListeners) return isNew;
  const progress = { workflow: key.name, id: key.id, run: 1, atMs, kind: 'started', version } as const;
  deps.feed.emit(progress);
  return true;
}

/** Limits admit workflows in the order of their starts, which the time alone does not settle. */
function nextStartOrderTiebreaker(name: string, atMs: number, deps: IntakeDependencies): number {
  const latest = START_COUNTS_IN_LATEST_MILLISECOND.get(deps);
  const counts = latest?.atMs === atMs ? latest.counts : new Map<string, number>();
  const rank = counts.get(name) ?? 0;
  START_COUNTS_IN_LATEST_MILLISECOND.set(deps, { atMs, counts: counts.set(name, rank + 1) });
  return rank;
}

async function appendEvent(
  key: WorkflowKey,
  { eventId, kind, name, payload, parent }: InboxMessage,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  // Callers choose signal event ids and may use the same id for signals with different names.
  const ownId = kind === 'signal' ? `${name}/${eventId}` : eventId;
  const event = { eventId: ownId, kind, name, payload, ...(context !== undefined && { context }) };
  const times = { nowMs: deps.clock.now(), keepMs: EARLY_SIGNAL_RETENTION_MS };
  const answer =
    parent === undefined || (await isChildOf(parent, key, deps))
      ? await deps.store('storing a workflow event', (store) => store.append(key, event, times))
      : 'of another parent';
  if (answer === 'unknown') return { kind: 'unknown' };
  const item = answer === 'ended' || answer === 'of another parent' ? decodeEvent(event) : undefined;
  const about = { workflow: key.name, id: key.id, event: kind, name, answer };
  if (item?.kind === 'signal')
    deps.logger.warn('workflow signal not delivered: the workflow has ended', { ...about, eventId });
  else if (item !== undefined && item.kind !== 'marker') deps.logger.info('workflow event ignored', about);
  return answer === 'ended' ? { kind: 'stored', ignoreReason: 'ended' } : STORED_RESULT;
}

/** Returns the reason if the event is permanently invalid. */
async function findValidationProblem(
  key: WorkflowKey,
  event: EventMessage,
  deps: IntakeDependencies,
): Promise<string | undefined> {
  const versions = deps.versions(key.name);
  if (event.kind === 'start') {
    const checked = await validateStoredValue(selectDefinitionToStart(event, versions)?.options.input, event.input);
    if ('problem' in checked) return `its input does not match the schema: ${checked.problem}`;
    const signal = signalOfStartEvent(event);
    return signal && findValidationProblem(key, signal, deps);
  }
  // The workflow validates an update, because its caller waits for the answer.
  if (event.kind !== 'signal' || updateNameOf(event) !== undefined) return undefined;
  const problems = await Promise.all(versions.map(({ options }) => findSignalProblem(event, options.signals)));
  // An older version may accept a signal that the newest version rejects.
  if (problems.includes(undefined)) return undefined;
  const existing = await deps.store('reading a workflow', (store) => store.get(key));
  const hasUnregisteredVersion =
    existing !== undefined && !versions.some(({ options }) => options.version === existing.version);
  return hasUnregisteredVersion ? undefined : problems[0];
}

/**
 * Selects the version that validated the input, or the newest version if that one was removed.
 * @returns undefined if the requested version is newer than any on this worker; the worker that runs it validates the input
 */
function selectDefinitionToStart(
  { version }: StartEvent,
  versions: readonly DeclaredWorkflow[],
): DeclaredWorkflow | undefined {
  const [newest] = versions;
  if (version === undefined) return newest;
  const own = versions.find(({ options }) => options.version === version);
  return own ?? (version > (newest?.options.version ?? 0) ? undefined : newest);
}

async function findSignalProblem(
  { name = '', payload }: WorkflowEvent,
  signals: DeclaredWorkflow['options']['signals'],
): Promise<string | undefined> {
  if (signals === undefined) return undefined;
  if (!Object.hasOwn(signals, name)) return `its definition does not declare the signal ${JSON.stringify(name)}`;
  const checked = await validateStoredValue(signals[name], payload);
  return 'problem' in checked
    ? `signal ${JSON.stringify(name)} does not match its schema: ${checked.problem}`
    : undefined;
}
