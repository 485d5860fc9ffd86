// Recognises callbacks in two public unions. Programs switch over those unions, so they cannot gain a member.
import { awaitsOf, type JournalEntry } from '../../core/records/workflow-journal.js';
import { asCallbackTrigger, type ResolveOnOptions, type WorkflowTrigger } from './triggers.js';

/**
 * Whether a trigger was created by `resolveOn`. Its `kind` is then `'callback'`, which the type omits.
 * @advanced
 */
export function isCallback<T extends WorkflowTrigger>(trigger: T): trigger is T & ResolveOnOptions<unknown>;
/**
 * Whether a history entry is a command of `flow.callback`. Its `awaits` is then `'token'` or `'callback'`, which the type
 * omits.
 */
export function isCallback(entry: JournalEntry): boolean;
export function isCallback(subject: WorkflowTrigger | JournalEntry): boolean {
  if ('topic' in subject) return asCallbackTrigger(subject) !== undefined;
  return subject.kind === 'command' && (awaitsOf(subject) === 'token' || awaitsOf(subject) === 'callback');
}
