// A worker also consumes the triggers that only its older versions have, for the runs of those versions. The topic of such
// a trigger may have been retired since, and that must not keep the worker from starting.
import { PulseworkError } from '../../core/base/errors.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { callbackSubscriptionsOf } from './callback-triggers.js';
import { triggerSubscriptionsOf } from './trigger-versions.js';

/** @param versions newest first */
export function isDroppedTrigger(handler: string, name: string, versions: readonly DeclaredWorkflow[]): boolean {
  const handlersOf = (some: readonly DeclaredWorkflow[]): readonly string[] =>
    [...triggerSubscriptionsOf(some), ...callbackSubscriptionsOf(name, some)].map((each) => each.name);
  return handlersOf(versions).includes(handler) && !handlersOf(versions.slice(0, 1)).includes(handler);
}

/** Whether a subscription failed because its topic was deleted, or the right to consume it was withdrawn. */
export function isTopicRetired({ cause }: Error): boolean {
  return cause instanceof PulseworkError && (cause.code === 'TOPIC_NOT_FOUND' || cause.code === 'NOT_ALLOWED');
}
