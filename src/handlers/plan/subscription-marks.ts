// Short hashes that stand for a subscription. A process with `only` appends those of the other processes to its consumer
// names, so that a rehearsal recognises it even if the new release drops everything that it runs.
import { javaStringHash } from '../../core/message/key-hash.js';
import type { HandlerPlan } from './handler-plan.js';

/** One mark that the new release still has is enough. */
const MAX_MARKS_IN_NAME = 3;

export function subscriptionMarksOf({ spec, isBroadcast }: HandlerPlan): readonly string[] {
  const sources = spec.pattern === undefined ? spec.topics : [String(spec.pattern)];
  return isBroadcast ? [] : sources.map((source) => javaStringHash(`${source} ${spec.subscription}`).toString(36));
}

/** The end of a consumer's name. Older releases expect only word characters there. */
export function marksSuffixOf(plans: readonly HandlerPlan[]): string {
  const marks = plans.flatMap(subscriptionMarksOf).slice(0, MAX_MARKS_IN_NAME);
  return marks.map((mark) => `_${mark}`).join('');
}

/** @param worker the part of a default consumer name after the `@`. */
export function readMarks(worker: string): readonly string[] {
  return /:\d+-[^_]+_(\w+)$/.exec(worker)?.[1]?.split('_') ?? [];
}
