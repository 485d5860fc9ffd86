// Waits for a subscription that the consumers of another release still hold. A rolling deploy stops those workers only
// after this one has started, so failing the start would hang the rollout.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { sleep } from '../../core/base/async/waits.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import type { Subscription } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ResolvedRuntimeOptions } from '../plan/runtime-options.js';
import { openSubscription } from './joined-subscription.js';

const MIN_RETRY_DELAY_MS = 1_000;

export const STANDBY_REASON =
  'standing by, because the subscription has an Exclusive consumer or consumers of another type; this worker takes over once they have stopped';

const doNothing = async (): Promise<void> => undefined;

/** Takes the place of a subscription during the wait. It delivers nothing. */
export const STANDBY_SUBSCRIPTION: Subscription = {
  receive: () => new Promise(() => undefined),
  acknowledge: doNothing,
  acknowledgeCumulative: doNothing,
  redeliver: doNothing,
  seek: doNothing,
  close: doNothing,
  pause: () => undefined,
  resume: () => undefined,
  onState: () => undefined,
};

interface StandbyContext {
  readonly options: ResolvedRuntimeOptions;
  readonly calls: TimedCalls;
}

export function createStandbyStall({ name, spec }: HandlerPlan, { calls }: StandbyContext): OperationStallTracker {
  const scope = { handler: name, subscription: spec.subscription };
  return new OperationStallTracker(calls.stalls, { ...scope, kind: 'connection' });
}

export function isSubscriptionBusy(error: unknown): boolean {
  return error instanceof PulseworkError && error.code === 'CONSUMER_BUSY';
}

/** Opens a subscription that this worker has given up. @returns undefined if `signal` aborts first. */
export async function reopen(
  plan: HandlerPlan,
  context: StandbyContext,
  signal: AbortSignal,
): Promise<Subscription | undefined> {
  if (signal.aborted) return undefined;
  // A failure that lasts is reported by the next attempts.
  return openOnce(plan, context).catch(() => openWhenFree(plan, context, signal));
}

/** Reports a stall until the subscription opens. @returns undefined if `signal` aborts first. */
export async function openWhenFree(
  plan: HandlerPlan,
  context: StandbyContext,
  signal: AbortSignal,
): Promise<Subscription | undefined> {
  const { clock, logger, environment } = context.options;
  const scope = { handler: plan.name, subscription: plan.spec.subscription };
  const stall = createStandbyStall(plan, context);
  logger.warn(STANDBY_REASON, { ...scope, type: plan.spec.type });
  stall.set(new Error(STANDBY_REASON));
  let opened: Subscription | undefined;
  while (opened === undefined) {
    // The jitter keeps two workers from taking some partitions each, again and again.
    await sleep(clock, MIN_RETRY_DELAY_MS * (1 + environment.random()), signal);
    if (signal.aborted) break;
    try {
      opened = await openOnce(plan, context);
    } catch (error) {
      stall.set(isSubscriptionBusy(error) ? new Error(STANDBY_REASON, { cause: error }) : toError(error));
    }
  }
  stall.clear();
  return opened;
}

function openOnce(plan: HandlerPlan, { options, calls }: StandbyContext): Promise<Subscription> {
  return calls.acquire(
    `opening subscription ${plan.spec.subscription}`,
    () => openSubscription(plan, options),
    (late) => late.close(),
  );
}
