// What becomes of a result that a step or handler returns after its signal has aborted.

export type StopReason = 'shutdown' | 'timeout' | 'cancellation' | 'termination' | 'lease lost';

/**
 * - `counts`: the result is recorded.
 * - `fails`: the attempt has failed, and the retry policy applies.
 * - `discarded`: nothing is recorded, and the work runs again unless its workflow has ended.
 */
export type ResultAfterStop = 'counts' | 'fails' | 'discarded';

/** Code that has read its signal may have stopped early, so its result may be partial. */
const RESULT_BY_REASON: Readonly<Record<StopReason, Readonly<Record<'partial' | 'whole', ResultAfterStop>>>> = {
  shutdown: { partial: 'discarded', whole: 'counts' },
  timeout: { partial: 'fails', whole: 'fails' },
  // The compensation needs even a partial result.
  cancellation: { partial: 'counts', whole: 'counts' },
  termination: { partial: 'discarded', whole: 'discarded' },
  'lease lost': { partial: 'discarded', whole: 'discarded' },
};

export function resultAfterStop(reason: StopReason, hasReadSignal: boolean): ResultAfterStop {
  return RESULT_BY_REASON[reason][hasReadSignal ? 'partial' : 'whole'];
}
