// Stores a start with `ifRunning: 'replace'`. The workflow receives a cancellation and then a start, as from two calls,
// so that a worker of any release cancels it. One write to a controller contains both before either is sent.
//
// The controller finishes the work of a caller that crashed in between (`next-run-controller.ts`).
import type { MessageProperties } from '../../../core/message/properties.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type {
  NewWorkflow,
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
} from '../../../ports/workflow/workflow-store.js';
import { allowsReuse } from '../../define/id-reuse-policy.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { signalOfStartEvent, type StartEvent } from '../../events/event-message.js';
import { startIdOf } from '../../events/run-identity.js';
import { storedEventId } from '../../storage/events/event-ids.js';
import { createSeenIdEvent } from '../../storage/internal/waiting-starts.js';
import { appendEvent } from '../append-event.js';
import { createWorkflow } from '../create-workflow.js';
import { idReuseOf } from './id-reuse.js';
import type { IntakeDependencies } from '../intake-dependencies.js';
import { STORED_RESULT, type IntakeResult } from '../intake-result.js';
import { startNextRun } from './next-run.js';

interface ReplacingStart {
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
  start: ReplacingStart,
  requestId: string,
  storeRequest: () => Promise<IntakeResult>,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const { key, event, context } = start;
  const cancel = { kind: 'cancel', eventId: `/cancel/${requestId}`, ...(context && { context }) } as const;
  for (;;) {
    const record = await deps.records.runs.getOutline(key);
    const isRunning = record !== undefined && !hasEnded(record.status);
    const isRepeat = record?.startId === requestId;
    if (isRunning && !isRepeat) {
      if (!allowsReuse(idReuseOf({ record }, deps.versions(key.name)), 'cancelled')) return rejectReplacement(record);
      await deps.records.waitingStarts.beginReplacement(key, { requestId, event, context });
    }

    const answer = isRepeat ? 'known' : await deps.records.inboxes.append(key, cancel);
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
  { key, event, context }: ReplacingStart,
  requestId: string,
  storeRequest: () => Promise<IntakeResult>,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const result = await storeRequest();
  const signal = signalOfStartEvent(event);
  const sent = signal && (await appendEvent(key, signal, context, deps));
  await deps.records.waitingStarts.watch(key, requestId);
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
  start: ReplacingStart,
  record: WorkflowRecord | undefined,
  eventIds: readonly string[],
  deps: IntakeDependencies,
): Promise<IntakeResult | undefined> {
  const inbox = [...eventIds.map(createSeenIdEvent), ...signalEventsOf(start)];
  if (record === undefined) return (await createWorkflow(start, deps, inbox)) ? STORED_RESULT : undefined;
  const previous = await deps.records.runs.read(start.key);
  if (previous?.record.seed !== record.seed) return undefined;
  const policy = idReuseOf(previous, deps.versions(record.name));
  if (!allowsReuse(policy, record.status)) {
    return { kind: 'stored', ignoreReason: start.event.signal ? 'ended' : 'exists', startId: startIdOf(record) };
  }
  return (await startNextRun(previous, policy, start.workflow, inbox, deps)) ? STORED_RESULT : undefined;
}

function signalEventsOf({ event, context }: ReplacingStart): readonly WorkflowEvent[] {
  const signal = event.signal && ({ ...event.signal, kind: 'signal' } as const);
  return signal === undefined ? [] : [{ ...signal, eventId: storedEventId(signal), ...(context && { context }) }];
}
