// The facts that the workers and the checks share.
export const TICK_MS = 2_000;
export const SLEEP_MS = 4_000;
export const MAX_PACKING = 3;
/** The reason of the only dead letters that a run expects. */
export const REJECTION = 'the card was rejected';
/** A worker prints one of these before the idempotency key of a remote step that it cannot compensate. */
export const GAVE_UP = { release: 'the release gave up', checkout: 'the checkout gave up' };

export interface Place {
  readonly pulsarUrl: string;
  readonly postgresUrl: string;
  readonly namespace: string;
  /** The PostgreSQL schema. */
  readonly name: string;
  /** Whether the application uses the features that release 1.1.0 lacks. */
  readonly hasDelivery: boolean;
  /** Whether it cancels remote steps, which end differently before release 1.3.0. */
  readonly hasDeposits: boolean;
  /** Whether it pauses runs before a patch. */
  readonly hasQuotes: boolean;
  /** Whether the release skips a live patch when it resumes a run, as 1.4.0 does. */
  readonly releaseSkipsPatches: boolean;
  /** Whether it has fan-outs and a busy outbox. */
  readonly hasLoad: boolean;
  /** Whether an operator retries failed sagas. */
  readonly hasSagas: boolean;
}

export interface WorkerSettings extends Place {
  /** The bundle of a release. @default this checkout */
  readonly packageUrl?: string | undefined;
  /** The last deploy patches a point that every quote has passed. */
  readonly hasLatePatch?: boolean | undefined;
  /** The first deploy has a bug that fails the scope of a saga. */
  readonly hasScopeBug?: boolean | undefined;
}

export function fateOf(order: number): 'rejected' | 'cancelled' | 'shipped' {
  if (order % 7 === 0) return 'rejected';
  return order % 3 === 0 ? 'cancelled' : 'shipped';
}
