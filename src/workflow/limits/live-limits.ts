// Two releases may give one workflow version different limits. The strictest limits of any live worker then apply.
import type { ReleaseTrait } from '../rollouts/presence-entries.js';
import type { LiveTrait } from '../rollouts/release-presence.js';
import { isLimited, type WorkflowLimit } from '../define/limit-options.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import type { DeclaredLimit } from './limiter-state.js';

export type LimitScope = 'type' | 'perKey';

/** @param newest the newest version on this worker */
export function limitTraitsOf({ options: { version, limits } }: RunnableWorkflow): readonly ReleaseTrait[] {
  return limits === undefined
    ? []
    : [{ kind: 'limits', version, type: numbersOf(limits), perKey: numbersOf(limits.perKey) }];
}

/** Tightens a limit to those that live workers declare for the same version. */
export function strictestLimit(limit: DeclaredLimit, scope: LimitScope, live: readonly LiveTrait[]): DeclaredLimit {
  const others = live.flatMap((trait) =>
    trait.kind === 'limits' && trait.version === limit.version ? trait[scope] : [],
  );
  const { concurrency, rate } = others.reduce(stricterOf, limit);
  return { version: limit.version, concurrency, rate };
}

/** Takes the lower concurrency and the slower rate. */
export function stricterOf(one: WorkflowLimit, other: WorkflowLimit): WorkflowLimit {
  const isLower = (other.concurrency ?? Infinity) < (one.concurrency ?? Infinity);
  return {
    concurrency: isLower ? other.concurrency : one.concurrency,
    rate: isSlower(other.rate, one.rate) ? other.rate : one.rate,
  };
}

/** Whether only another worker can compute a run's key, and that worker is taking work. */
export function lacksKeyFunction({ options }: RunnableWorkflow, live: readonly LiveTrait[]): boolean {
  const answering = live.filter(({ isSilent }) => !isSilent);
  return (
    options.limits?.perKey === undefined && isLimited(strictestLimit({ version: options.version }, 'perKey', answering))
  );
}

export function isSameLimit(one: WorkflowLimit, other: WorkflowLimit): boolean {
  return JSON.stringify(numbersOf(one)) === JSON.stringify(numbersOf(other));
}

/** Of two rates with the same average, the one with the smaller bursts is slower. */
export function isSlower(one: WorkflowLimit['rate'], other: WorkflowLimit['rate']): boolean {
  if (one === undefined || other === undefined) return one !== undefined;
  return (one.limit * other.perMs - other.limit * one.perMs || one.limit - other.limit) < 0;
}

/** Gives the fields a fixed order. */
export function numbersOf({ concurrency, rate }: WorkflowLimit = {}): WorkflowLimit {
  return { concurrency, rate: rate && { limit: rate.limit, perMs: rate.perMs } };
}
