// The facts that the workers and the checks share.
export const TICK_MS = 2_000;
export const SLEEP_MS = 4_000;
export const MAX_PACKING = 3;
/** The reason of the only dead letters that a run expects. */
export const REJECTION = 'the card was rejected';
/** A worker prints this before the idempotency key of a remote step that it cannot compensate. */
export const GAVE_UP = 'gave up';

export interface Place {
  readonly pulsarUrl: string;
  readonly postgresUrl: string;
  readonly namespace: string;
  /** The PostgreSQL schema. */
  readonly name: string;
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
