// Calls a batch handler and gives each delivery its outcome. A batch that throws is halved until the failing deliveries are
// alone.
import { toError } from '../../core/base/errors.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { BatchRun, CallRequest } from '../invoke/handler-run.js';
import { type BatchMember, type BatchServices, hasOutput, isHandled } from './batch-member.js';
import { outcomesOfBatch } from './batch-outcomes.js';
import { BatchSplitBackoff } from './batch-split-backoff.js';

/** These outcomes say that no single message caused the error. */
const UNSPLITTABLE_OUTCOMES: readonly Outcome['kind'][] = ['dependency-down', 'defer', 'fatal'];

/** One call of the batch handler. */
export interface BatchCall {
  /** Resolves when the handler has returned or is abandoned. */
  readonly ended: Promise<void>;
  /** The members that must run again in smaller calls, within the same attempt. */
  readonly toRepeat: Set<BatchMember>;
  /** Set if the call had one member and threw an error that is retried. */
  loneFailure: Error | undefined;
  /** Whether the handler may still be running although `ended` has resolved. */
  isAbandoned: boolean;
}

type Caller = Omit<CallRequest, 'payloadBytes'> & { readonly member: BatchMember };

export class BatchCaller {
  readonly splitBackoff: BatchSplitBackoff;
  readonly #services: BatchServices;

  constructor(services: BatchServices) {
    this.#services = services;
    this.splitBackoff = new BatchSplitBackoff(services.clock);
  }

  call(members: readonly BatchMember[]): BatchCall {
    const callers = members.map(toCaller).filter((caller) => caller !== undefined);
    const ended = Promise.withResolvers<void>();
    const call: BatchCall = { ended: ended.promise, toRepeat: new Set(), loneFailure: undefined, isAbandoned: false };
    const abandon = (): boolean => {
      if (call.isAbandoned) return false;
      call.isAbandoned = true;
      ended.resolve();
      return true;
    };
    const shared: BatchRun = { size: callers.length, abandon };
    for (const { member, run } of callers) {
      member.state = 'called';
      run.begin(shared);
    }
    void this.#services.loop.inFreshContext(() => this.#run(callers, call, shared)).then(ended.resolve);
    return call;
  }

  async #run(callers: readonly Caller[], call: BatchCall, shared: BatchRun): Promise<void> {
    const { plan, invoker } = this.#services;
    try {
      const deliveries = callers.map(({ delivery }) => delivery);
      const result = await invoker.callBatchHandler([...deliveries]);
      const outcomes = outcomesOfBatch(result, deliveries, plan.name);
      repeatSkippedAfterRoundedRead(callers, outcomes, call);
      shared.mayHaveSummary = outcomes.some(hasOutput) && outcomes.some((one) => isHandled(one) && !hasOutput(one));
      for (const [i, { member, resolve }] of callers.entries()) {
        const outcome = outcomes[i];
        if (outcome === undefined || call.toRepeat.has(member)) continue;
        if (isHandled(outcome)) this.splitBackoff.recordSuccess();
        member.hasReturnedOutput = hasOutput(outcome);
        resolve(outcome);
      }
    } catch (error) {
      const { kind } = this.#outcomeOfError(callers, error);
      if (callers.length > 1 && !UNSPLITTABLE_OUTCOMES.includes(kind)) {
        repeatOrReject(callers, error, call);
        return;
      }
      if (kind.startsWith('retry')) call.loneFailure = toError(error);
      for (const { reject } of callers) reject(error);
    }
  }

  /** An error of several messages belongs to none of their traces. */
  #outcomeOfError(callers: readonly Caller[], error: unknown): Outcome {
    const { invoker, telemetry } = this.#services;
    const lone = callers.length === 1 ? callers[0]?.member.record : undefined;
    return telemetry.inTrace(lone?.observer, undefined, () => invoker.outcomeRules.fromError(error));
  }
}

/** Runs for every message, and a spread would be many times slower. */
function toCaller(member: BatchMember): Caller | undefined {
  if (member.request === undefined) return undefined;
  const { delivery, run, resolve, reject } = member.request;
  return { member, delivery, run, resolve, reject };
}

/** A handler that skips on any error may have skipped other deliveries along with the one whose read threw. */
function repeatSkippedAfterRoundedRead(
  callers: readonly Caller[],
  outcomes: readonly Outcome[],
  call: BatchCall,
): void {
  const reader = callers.find(({ run }, i) => run.roundedReads?.firstError && outcomes[i]?.kind === 'skip');
  const error = reader?.run.roundedReads?.firstError;
  if (error === undefined) return;
  const skipped = callers.filter((_, i) => outcomes[i]?.kind === 'skip');
  if (skipped.length > 1) repeatOrReject(skipped, error, call);
}

/** A run that has timed out, or that a plugin has ended, keeps its failure. */
function repeatOrReject(callers: readonly Caller[], error: unknown, { toRepeat }: BatchCall): void {
  for (const { member, run, reject } of callers) {
    const isRepeated = run.hasStarted && run.interruption === undefined;
    if (isRepeated) toRepeat.add(member);
    reject(isRepeated ? run.postpone('its batch is split') : error);
  }
}
