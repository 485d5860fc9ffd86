// Reports the repeated failures of one operation as a single stall, from the first failure to the next success.
import type { AffectedWorkflows } from './affected-workflows.js';
import type { StallHealth } from './runtime-view.js';
import type { Stall } from './transport.js';

/** The kind that logs and metrics show. */
export type ExactStallKind = StallHealth['kind'] | NonNullable<StallHealth['subkind']>;

export function exactKindOf({ kind, subkind }: StallHealth): ExactStallKind {
  return subkind ?? kind;
}

/** A `Stall` with the additions that only the runtime's own parts use. */
export interface RuntimeStall extends Omit<Stall, 'kind'>, Pick<StallHealth, 'handler'> {
  readonly kind: ExactStallKind;
  /** What the operation waits for, such as `the broker`. Stalls of one kind and dependency are logged together. */
  readonly dependency?: string | undefined;
  readonly listAffected?: (() => AffectedWorkflows) | undefined;
  /** Replaces the default grace period. */
  readonly graceMs?: number | undefined;
  /** Not reported while the transport reports the same stall, because the transport knows the cause. */
  readonly fallback?: boolean | undefined;
}

export interface StallReporter<S = Stall> {
  /** See `TransportObserver.stalled`. */
  stalled(stall: S): () => void;
}

export class OperationStallTracker {
  readonly #reporter: StallReporter;
  readonly #stallFields: Omit<Stall, 'error'>;
  #currentStall: { readonly stall: { error: Error }; readonly end: () => void } | undefined;

  constructor(reporter: StallReporter, stallFields: Omit<Stall, 'error'>) {
    this.#reporter = reporter;
    this.#stallFields = stallFields;
  }

  /** Starts the stall, or updates its cause without restarting it. */
  set(error: Error): void {
    if (this.#currentStall === undefined) {
      const stall = { ...this.#stallFields, error };
      this.#currentStall = { stall, end: this.#reporter.stalled(stall) };
    } else {
      this.#currentStall.stall.error = error;
    }
  }

  /** Ends the stall, if there is one. Cheap enough to call after every success. */
  clear(): void {
    this.#currentStall?.end();
    this.#currentStall = undefined;
  }
}
