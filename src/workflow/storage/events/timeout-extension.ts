// The time that pauses and holds have added to a workflow's timeout. It is an event that stays in the inbox, because the
// timeout spans `continueAsNew`, which empties the journal. The newest such event replaces the others.
import type { WorkflowEvent } from '../../../ports/workflow/workflow-store.js';

const SIGNAL_NAME = 'pulsework/timeout';
/** The id of a caller's signal begins with the signal's name, so a caller cannot send this event. */
const EVENT_ID_PREFIX = '/timeout/';

export interface TimeoutExtension {
  /** The sum of all delays up to `countedUntilMs`. */
  readonly totalMs: number;
  readonly countedUntilMs: number;
  /** A step has held the run since `countedUntilMs`. */
  readonly isHeld: boolean;
  /** A child that the run awaits was paused or held at `countedUntilMs`. */
  readonly hasHaltedChild?: boolean | undefined;
}

export function createTimeoutExtensionEvent(extension: TimeoutExtension, unique: string): WorkflowEvent {
  return { kind: 'signal', name: SIGNAL_NAME, eventId: EVENT_ID_PREFIX + unique, payload: extension };
}

export function isTimeoutExtensionEvent({ name, eventId }: WorkflowEvent): boolean {
  return name === SIGNAL_NAME && eventId.startsWith(EVENT_ID_PREFIX);
}
