// Stores a start with `ifRunning: 'replace'`. The workflow receives a cancellation and then a start, as from two calls,
// so that a worker of any release cancels it. One write to a controller holds both before either is sent.
import type { MessageProperties } from '../../core/message/properties.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { NewWorkflow, WorkflowEvent, WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { wrongStateError } from '../define/workflow-errors.js';
import { storedEventId } from '../records/event-ids.js';
import { signalOfStartEvent, type StartEvent } from '../events/event-message.js';
import { startIdOf } from '../events/run-identity.js';
import { createSeenIdEvent } from '../records/waiting-starts.js';
import { withoutCodec } from '../records/stored-records.js';
import { appendEvent, type AppendDependencies } from './append-event.js';
import { createWorkflow } from './create-workflow.js';
import { allowsReuse, idReuseOf, startNextRun } from './id-reuse.js';
import { STORED_RESULT, type IntakeResult } from './intake-result.js';
import { sendNextRunCommand } from './next-run-commands.js';

interface Replacement {
  readonly key: WorkflowKey;
  readonly event: StartEvent;
  readonly context: MessageProperties | undefined;
  readonly workflow: NewWorkflow;
}

/**
 * Every event of a replacement has an id that derives from the call, so a repeat has no effect.
 * @param storeRequest stores the start after the cancellation
 */
export async function replaceRun(
  start: Replacement,
  requestId: string,
  storeRequest: () => Promise<IntakeResult>,
  deps: AppendDependencies,
): Promise<IntakeResult> {
  const { key, event, context } = start;
  const cancel = { kind: 'cancel', eventId: `/cancel/${requestId}`, ...(context && { context }) } as const;
  for (;;) {
    const record = await deps.store('reading a workflow', (store) => withoutCodec(store).get(key));
    const isRunning = record !== undefined && !hasEnded(record.status);
    const isRepeat = record?.startId === requestId;
    if (isRunning && !isRepeat) {
      if (!allowsReuse(idReuseOf({ record }, deps.versions(key.name)), 'cancelled')) return rejectReplacement(record);
      await sendNextRunCommand(key, { kind: 'replace', requestId, event, context }, deps);
    }
    const times = { nowMs: deps.clock.now(), keepMs: 0 };
    const answer = isRepeat
      ? 'known'
      : await deps.store('storing a workflow event', (store) => store.append(key, cancel, times));
    if (answer === 'added' || answer === 'known') return followCancellation(start, requestId, storeRequest, deps);
    const result = isRunning ? undefined : await beginRun(start, record, [cancel.eventId, requestId], deps);
    if (result !== undefined) return result;
  }
}

function rejectReplacement({ name, id, version }: WorkflowRecord): IntakeResult {
  const problem = `cannot be replaced, because its version ${version} has no "idReuse" option that allows a new run`;
  return { kind: 'invalid', error: wrongStateError({ name, id }, problem) };
}

async function followCancellation(
  { key, event, context }: Replacement,
  requestId: string,
  storeRequest: () => Promise<IntakeResult>,
  deps: AppendDependencies,
): Promise<IntakeResult> {
  const result = await storeRequest();
  const signal = signalOfStartEvent(event);
  const sent = signal && (await appendEvent(key, signal, context, deps));
  await sendNextRunCommand(key, { kind: 'watch', requestId }, deps);
  if (sent?.kind === 'stored' && sent.ignoreReason === 'ended') return sent;
  // The run that the start has found is not the one that takes it.
  return result.kind === 'stored' && result.ignoreReason === 'exists' ? { ...result, startId: undefined } : result;
}

/**
 * Begins the run when there is nothing to cancel.
 * @param record the ended workflow, as it was before the store found the call new
 * @returns undefined if another start was faster
 */
async function beginRun(
  start: Replacement,
  record: WorkflowRecord | undefined,
  eventIds: readonly string[],
  deps: AppendDependencies,
): Promise<IntakeResult | undefined> {
  const inbox = [...eventIds.map(createSeenIdEvent), ...signalEventsOf(start)];
  if (record === undefined) return (await createWorkflow(start, deps, inbox)) ? STORED_RESULT : undefined;
  const previous = await deps.store('reading a workflow', (store) => store.read(start.key));
  if (previous?.record.seed !== record.seed) return undefined;
  const policy = idReuseOf(previous, deps.versions(record.name));
  if (!allowsReuse(policy, record.status))
    return { kind: 'stored', ignoreReason: start.event.signal ? 'ended' : 'exists', startId: startIdOf(record) };
  return (await startNextRun(previous, policy, start.workflow, inbox, deps)) ? STORED_RESULT : undefined;
}

function signalEventsOf({ event, context }: Replacement): readonly WorkflowEvent[] {
  const signal = event.signal && ({ ...event.signal, kind: 'signal' } as const);
  return signal === undefined ? [] : [{ ...signal, eventId: storedEventId(signal), ...(context && { context }) }];
}
