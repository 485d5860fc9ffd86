// A signal for a run that has ended is never dropped silently. Its caller gets an error or, if the signal has come
// through the event topic, it becomes a dead letter.
import { describeReservedSignalName } from '../../core/formats/engine-signals.js';
import type { EventMessage } from '../events/event-message.js';
import type { IntakeResult } from './intake-result.js';

/** Leaves out updates, which have their own answers, and the signals of workflows, which cannot know that a run has ended. */
export function mustReachRun(event: EventMessage): boolean {
  if (event.kind !== 'signal' || event.pulseworkIsOptional === true) return false;
  return describeReservedSignalName(event.name) === undefined && !event.eventId.startsWith('workflow/');
}

export function isLateSignal(event: EventMessage, result: IntakeResult): boolean {
  return result.kind === 'stored' && result.ignoreReason !== undefined && mustReachRun(event);
}
