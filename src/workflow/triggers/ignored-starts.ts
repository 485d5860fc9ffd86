// Decides when a trigger's start must become a dead letter, because storing it would drop a request or repeat one.
import { hours } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { REDRIVE_COUNT_PROPERTY } from '../../core/outcome/redrive-count.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../define/workflow-errors.js';
import type { EventMessage, StartEvent } from '../events/event-message.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { IntakeResult } from '../intake/intake-result.js';

/** An earlier deploy may have purged with a shorter `retentionMs`, so only recent messages skip the check. */
const MAX_UNCHECKED_AGE_MS = hours(1);

/** Deadlines go by this time. A run keeps that of its start, so that its purge can tell which messages have had their runs. */
export function withPublishTime(events: readonly EventMessage[], publishedMs: number): readonly EventMessage[] {
  return events.map((event) => ({
    ...event,
    publishedMs,
    ...(event.kind === 'start' && { pulseworkTriggerMs: publishedMs }),
  }));
}

/**
 * Call before the start is stored. After a purge, the store no longer knows that a message has had its run.
 * @throws store errors
 */
export async function findPurgedStartProblem(
  key: WorkflowKey,
  { pulseworkTriggerMs: publishedMs = Infinity, pulseworkReplay }: StartEvent,
  { topic, properties }: Delivery,
  { records, clock, retentionMs }: Pick<IntakeDependencies, 'records' | 'clock' | 'retentionMs'>,
): Promise<Error | undefined> {
  if (clock.now() - publishedMs < Math.min(retentionMs, MAX_UNCHECKED_AGE_MS)) return undefined;
  if (pulseworkReplay !== undefined || properties[REDRIVE_COUNT_PROPERTY] !== undefined) return undefined;
  // A purge notes its starts before it deletes them, so this order of reads misses none.
  if ((await records.runs.getWithoutValues(key)) !== undefined) return undefined;
  if (publishedMs > (await records.purgedStarts(key.name).newestMsOn(topic))) return undefined;
  return wrongStateError(
    key,
    'may have run already, because the runs of messages of this age have been purged; redrive the message only if it has not',
  );
}

/**
 * Call after an event is stored. A run that is unfinished or completed serves a start that finds it.
 * @param events all events of the message. Beside a signal, a start is expected to find its workflow.
 * @throws store errors
 */
export async function findUnservedStartProblem(
  key: WorkflowKey,
  events: readonly EventMessage[],
  result: IntakeResult,
  { records }: Pick<IntakeDependencies, 'records'>,
): Promise<Error | undefined> {
  if (result.kind !== 'stored' || result.ignoreReason !== 'exists' || result.isRepeat === true) return undefined;
  const own = events.filter(({ id }) => id === key.id);
  if (!own.every(isUnreplayedPlainStart)) return undefined;
  const record = await records.runs.getWithoutValues(key);
  if (record === undefined || !hasEnded(record.status) || record.status === 'completed') return undefined;
  if (own.some(({ eventId }) => eventId === record.startEventId)) return undefined;
  return wrongStateError(
    key,
    `has ended as ${record.status}, so this message started no run; delete the workflow or set "idReuse", then redrive the message`,
  );
}

/** An operator's replay has its own report of the messages that had no effect. */
function isUnreplayedPlainStart(event: EventMessage): boolean {
  return event.kind === 'start' && event.signal === undefined && event.pulseworkReplay === undefined;
}
