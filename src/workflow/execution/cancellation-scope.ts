// A group of operations that can be cancelled on its own. A scope ends like a run:
//
// running     Its function has not settled. A cancellation rejects its open operations, and cleanup code may add more.
// completed   The function returned. Open operations and compensations now belong to the enclosing scope.
// failing     The function threw, or the scope was cancelled. Nothing new starts, and completed steps are undone.
// failed      The scope's promise has rejected.

export class CancellationScope {
  readonly name: string;
  readonly parent: CancellationScope | undefined;
  phase: 'running' | 'completed' | 'failing' | 'failed' = 'running';
  /** Why the scope was cancelled. It then rejects with this error, whatever its function does. */
  reason: Error | undefined;
  /** The open operations must be rejected with this error at the end of the turn. */
  undelivered: Error | undefined;
  thrown: unknown;
  /** The sleep command that times the scope out, and after it the one that ends the grace period. */
  deadline: { state: 'open' | 'settled' | 'withdrawn'; readonly graceEndMs?: number } | undefined;
  /** Whether the scope has `graceMs`. Its timers then outlive a cancellation or failure. */
  isBounded = false;
  isGracePeriodOver = false;
  /** Set once the deadline has passed. */
  timeout: { readonly atMs: number; readonly timeoutMs: number; readonly hasGracePeriod: boolean } | undefined;
  /** The workflow was cancelled while the scope was open, and the code that awaits the scope must learn of it. */
  owesCancellation = false;
  /** Set by `onCancel: 'finish'`, until the scope or an enclosing grace period ends. */
  isCleanup = false;
  /** An enclosing scope was stopped during this cleanup, which rejects with the reason once it has finished. */
  deferredReason: Error | undefined;
  result!: PromiseWithResolvers<unknown>;

  constructor(name: string, parent: CancellationScope | undefined) {
    this.name = name;
    this.parent = parent;
  }

  get acceptsCommands(): boolean {
    if (this.phase !== 'running' && this.phase !== 'completed') return false;
    return this.isCleanup || this.parent?.acceptsCommands !== false;
  }

  get isWithinCleanup(): boolean {
    return this.isCleanup || this.parent?.isWithinCleanup === true;
  }

  get acceptsCleanup(): boolean {
    return !this.isGracePeriodOver && this.parent?.acceptsCleanup !== false;
  }

  /** This scope or an enclosing one, if it accepts no commands. */
  get endedScope(): CancellationScope | undefined {
    return this.acceptsCommands ? undefined : (this.parent?.endedScope ?? this);
  }

  /** Whether this scope or an enclosing one has a grace period. */
  get isWithinBound(): boolean {
    return this.isBounded || this.parent?.isWithinBound === true;
  }

  /** When the first grace period of this scope or an enclosing one ends, or Infinity. */
  get graceEndMs(): number {
    const ownMs = this.phase === 'completed' ? undefined : this.deadline?.graceEndMs;
    return Math.min(ownMs ?? Infinity, this.parent?.graceEndMs ?? Infinity);
  }

  get hasUndeliveredCancellation(): boolean {
    return this.undelivered !== undefined || this.parent?.hasUndeliveredCancellation === true;
  }

  /** The outermost of this scope and the enclosing ones that is cancelled or has failed. */
  get outermostStopped(): CancellationScope | undefined {
    const isStopped = this.reason !== undefined || this.phase === 'failing' || this.phase === 'failed';
    return this.parent?.outermostStopped ?? (isStopped ? this : undefined);
  }

  /**
   * Takes back the timeout of this scope or of an enclosing one.
   * @returns false if a scope up to that one has begun to fail, or if something else has stopped that one too
   */
  forgetTimeout(error: unknown): boolean {
    if (this.phase !== 'running') return false;
    const isOnlyStop = this.reason === error ? this.parent?.reason === undefined : this.parent?.forgetTimeout(error);
    if (isOnlyStop !== true) return false;
    this.reason = undefined;
    this.timeout = undefined;
    return true;
  }

  /** Whether a stop of this scope applies to `scope`. It passes by the cleanup that is nested in it. */
  reaches(scope: CancellationScope | undefined): boolean {
    return scope !== undefined && (scope === this || (!scope.isCleanup && this.reaches(scope.parent)));
  }

  /** Whether `scope` is this scope or is nested in it. */
  contains(scope: CancellationScope | undefined): boolean {
    return scope !== undefined && (scope === this || this.contains(scope.parent));
  }
}
