// The replies to a workflow that has started a child or asked for a result. Each names the run that asked.
import { hasEnded, type LeftWork } from '../../core/formats/workflow-journal.js';
import type { WorkflowParent, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { ChildResult, EventMessage, StartEvent } from '../events/event-message.js';
import { messageIdOf } from '../events/workflow-ids.js';
import type { IntakeResult } from './intake-result.js';

/** The command of a parent that sent an event. */
export interface ParentCommand {
  readonly parent: WorkflowParent;
  readonly parentSeed?: string | undefined;
}

export function parentCommandOf(event: EventMessage): ParentCommand | undefined {
  return event.parent === undefined ? undefined : { parent: event.parent, parentSeed: event.parentSeed };
}

/** @param subject distinguishes the replies to one command */
export function replyToParent(
  { parent: { name, id, run, at }, parentSeed: seed }: ParentCommand,
  subject: string,
  end: Pick<ChildResult, 'value' | 'error' | 'startId'> & LeftWork,
): IntakeResult {
  const payload: ChildResult = { run, at, seed, isReply: true, ...end };
  const eventId = `/reply/${subject}/${run}/${at}@${seed}`;
  return { kind: 'reply', parent: name, reply: { v: 1, id, kind: 'child-ended', eventId, payload } };
}

/** The parent repeats a start while it has no result. A duplicate finds the parent's command closed. */
export function resendChildResult(
  child: WorkflowRecord,
  { name, id, run, at }: WorkflowParent,
  leftWork: LeftWork | undefined,
): IntakeResult {
  const eventId = messageIdOf({ record: child, idSeed: child.seed }, 'ended');
  const payload: ChildResult = {
    run,
    at,
    seed: child.parentSeed,
    value: child.result,
    error: child.error,
    ...leftWork,
  };
  return { kind: 'reply', parent: name, reply: { v: 1, id, kind: 'child-ended', eventId, payload } };
}

/** Earlier releases and some custom stores have no seeds, and are told apart by the run number alone. */
export function isStartedBy({ parent, parentSeed }: ParentCommand, child: WorkflowRecord): boolean {
  const { name, id, run, at } = child.parent ?? {};
  const isSameSeed = child.parentSeed === undefined || parentSeed === undefined || child.parentSeed === parentSeed;
  return name === parent.name && id === parent.id && run === parent.run && at === parent.at && isSameSeed;
}

/**
 * Decides what a start does with a workflow that another command started. The child of an earlier run of the same parent
 * starts again once it has ended.
 */
export function treatmentOfExistingChild(
  child: WorkflowRecord,
  start: ParentCommand & StartEvent,
): 'restart' | 'wait' | 'reject' {
  const { parent, parentSeed, id, detached } = start;
  if (child.parent?.name !== parent.name || child.parent.id !== parent.id) return 'reject';
  const isOfDeletedParent = child.parentSeed !== parentSeed && child.parent.run >= parent.run;
  if (!isOfDeletedParent && !isChildBeforeRetry(child, start)) return 'reject';
  if (hasEnded(child.status)) return 'restart';
  // Code that chooses an id may rely on the error to find out that the id is taken.
  const hasGeneratedId = id.startsWith(`${parent.name}/${parent.id}/`);
  return !isOfDeletedParent || (hasGeneratedId && detached !== true) ? 'wait' : 'reject';
}

export function isChildBeforeRetry(
  { parent: own }: WorkflowRecord,
  { parent, retry, finishedRuns }: StartEvent,
): boolean {
  if (own === undefined || parent === undefined || retry === undefined) return false;
  if (finishedRuns && own.run >= finishedRuns.first && own.run <= finishedRuns.last) return false;
  return own.name === parent.name && own.id === parent.id && own.run < parent.run;
}
