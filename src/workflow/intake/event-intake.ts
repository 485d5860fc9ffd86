// Validates an event and writes it to the store. Shared by the event topic, callers and the relay.
//
// An event reaches the store directly (`direct-event-writer.ts`, `client/event-sender.ts`) or through an ordinary handler
// of the event topic (`event-handler.ts`). Both routes end here. A start goes on to `start-intake.ts`, and most other
// events to `append-event.ts`.
import { PulseworkError, isPermanentError, toError } from '../../core/base/errors.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { dependencyDown, retry, type Outcome } from '../../core/outcome/outcome.js';
import { withSteadyProbes } from '../../core/outcome/settlement.js';
import type { StepDonePayload } from '../../core/formats/step-address.js';
import { hasEnded, toRedactedJournalError } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import {
  describeKey,
  runReplacedError,
  workflowNotFoundError,
  signalAfterEndError,
} from '../define/workflow-errors.js';
import { describeLimitViolation } from '../events/event-limits.js';
import type { ChildResult, EventMessage, InboxMessage } from '../events/event-message.js';
import { namesRun } from '../events/run-identity.js';
import { findAddressedRun } from './addressed-run.js';
import { appendEvent } from './append-event.js';
import { validateEvent } from './event-validation.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { STORED_RESULT, type IntakeResult } from './intake-result.js';
import { beginRunForUnreadSignals } from './id-reuse/next-run.js';
import { parentCommandOf, replyToParent } from './parent-replies.js';
import { rejectChildStart, storeStart } from './start-intake.js';

/** @throws store errors */
export async function storeEvent(
  name: string,
  event: EventMessage,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const key = { name, id: event.id };
  try {
    const checked = await checkEvent(key, event, deps);
    if ('problem' in checked) {
      const error = new PulseworkError('WORKFLOW_VALUE_INVALID', `workflow ${describeKey(key)}: ${checked.problem}`);
      const failure = toFailureEvent(event, error);
      if (failure !== undefined) return await appendEvent(key, failure, context, deps);
      return rejectEvent(key, event, error, deps);
    }
    const valid = checked.event;
    const overflow = await deps.unreadSignalLimit.check(key, valid, deps.records);
    if (overflow !== undefined) return rejectEvent(key, event, overflow, deps);
    if (valid.kind === 'start') return await storeStart(key, valid, context, deps);
    if (valid.kind === 'result') return await answerResultRequest(key, valid, deps);
    if (valid.kind !== 'restart') return await appendEvent(key, valid, context, deps);
    await beginRunForUnreadSignals(key, context, deps);
    return STORED_RESULT;
  } catch (error) {
    if (isPermanentError(error)) return rejectEvent(key, event, toError(error), deps);
    throw error;
  }
}

/** Checks an event against the size limits and the schemas of its workflow. */
export function checkEvent(
  key: WorkflowKey,
  event: EventMessage,
  deps: IntakeDependencies,
): ReturnType<typeof validateEvent> {
  const problem = describeLimitViolation(event);
  return problem === undefined ? validateEvent(key, event, deps) : Promise.resolve({ problem });
}

/** Whether the event may have given its workflow something to do. */
export function wakesWorkflow(event: EventMessage, result: IntakeResult): boolean {
  return event.kind !== 'result' && (result.kind === 'stored' || (event.kind === 'start' && event.detached === true));
}

async function answerResultRequest(
  key: WorkflowKey,
  request: Extract<EventMessage, { kind: 'result' }>,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const record = await (namesRun(request) ? findAddressedRun(key, request, deps) : deps.records.runs.get(key));
  // A workflow that this worker does not register may belong to a service with another store.
  if (record === undefined && deps.versions(key.name).length === 0) return { kind: 'unknown' };
  if (record !== undefined && !hasEnded(record.status)) return STORED_RESULT;
  const end =
    record === undefined
      ? { error: toRedactedJournalError((namesRun(request) ? runReplacedError : workflowNotFoundError)(key)) }
      : { value: record.result, error: record.error };
  return replyToParent(request, 'result', end);
}

/** Returns why a message must be dead-lettered, if it must. A dead letter is the only way to tell its sender. */
export function deadLetterReason(name: string, { id }: EventMessage, result: IntakeResult): Error | undefined {
  if (result.kind === 'invalid') return result.error;
  if (result.kind !== 'stored' || result.ignoreReason !== 'ended') return undefined;
  const remedy = 'a redrive delivers it only if the workflow is retried or deleted first';
  return signalAfterEndError({ name, id }, remedy);
}

/** The outcome for a message whose event could not be stored. */
export async function outcomeOfStoreError(error: unknown, deps: IntakeDependencies): Promise<Outcome> {
  if (!(await deps.records.isOutage(error, () => deps.newSeed()))) return retry(toError(error));
  deps.topicCatchUp?.onOutage();
  return withSteadyProbes(dependencyDown(`workflow store ${deps.records.storeName}`, { reason: toError(error) }));
}

/** Replaces the unacceptable result of a child or remote step with a failure, because the workflow is waiting for it. */
function toFailureEvent(event: EventMessage, error: Error): InboxMessage | undefined {
  if (event.kind !== 'child-ended' && event.kind !== 'step-done') return undefined;
  const { run, at, seed, attempt, isReply } = event.payload as StepDonePayload & ChildResult;
  const payload = {
    run,
    at,
    seed,
    isReply,
    error: toRedactedJournalError(error),
    ...(event.kind === 'step-done' && { attempt, retry: false }),
  };
  const eventId = `invalid/${run}/${at}/${payload.attempt ?? 0}@${seed}`;
  return { v: 1, id: event.id, kind: event.kind, eventId, payload };
}

function rejectEvent(key: WorkflowKey, event: EventMessage, error: Error, deps: IntakeDependencies): IntakeResult {
  const command = parentCommandOf(event);
  if (event.kind !== 'start' || command === undefined) return { kind: 'invalid', error };
  return rejectChildStart(key, command, error, deps, event.pulseworkCorrection);
}
