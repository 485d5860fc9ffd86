// Detects the use of nondeterministic globals in code that is replayed.

export interface NondeterministicCall {
  /** E.g. `Math.random()`. */
  readonly expression: string;
  /** The deterministic replacement, e.g. `flow.random()`. */
  readonly deterministicAlternative: string;
  /** File and line of the application's nearest frame, where it is known: `order.ts:12`. */
  readonly sourceLocation: string | undefined;
}

/** What the guarded globals need from the execution whose code is running. */
export interface GuardedRun {
  /** False for a late callback of work that the code has started, such as the flush of a logger. */
  readonly isRunning: boolean;
  /** Returns the time that the code sees, or undefined for the system's. @param findLine names the caller, slowly */
  readClock(findLine: () => string | undefined): number | undefined;
  /** @returns whether the call blocks the run */
  report(call: NondeterministicCall): boolean;
}

/** Follows the promises of one workflow execution. Their rejections never reach the process as unhandled. */
export interface PromiseScope {
  /** Runs `code`, and the promise callbacks of this scope that it triggers. */
  run(code: () => void): void;
  /** The value that the running code has inherited from `withContext`. */
  readonly context: unknown;
  /** Undefined if the determinism guard is off. */
  guardedRun?: GuardedRun | undefined;
  /** Receives the reason of each promise that rejects. */
  onRejection?: ((reason: unknown) => void) | undefined;
  /** Called for each promise that this scope's code creates, including that of an `await`. Must not throw. */
  onPromise?: (() => void) | undefined;
  /** Runs `code` with a value that it keeps across `await` and `then`. */
  withContext<T>(context: unknown, code: () => T): T;
  /** Creates an object whose promise depends on no other promise. */
  leaf<T>(create: () => T, promiseOf: (created: T) => Promise<unknown>): T;
  /** Creates a promise that settles with the first of `entries`. */
  race<T>(entries: readonly unknown[], create: () => Promise<T>): Promise<T>;
  /** Calls `listener` each time that this scope's code awaits, chains or combines the promise while it is pending. */
  onAwait(promise: Promise<unknown>, listener: () => void): void;
  /** Whether this scope's code has awaited, chained or combined the promise. */
  wasAwaited(promise: Promise<unknown>): boolean;
  /** Whether only decided races and rejected `all` calls wait for the promise. */
  hasLostRace(promise: Promise<unknown>): boolean;
  /**
   * The reasons of rejected promises that nothing has awaited.
   * @param includesRaceLosers also those that only an already settled combinator was waiting for
   */
  unhandled(includesRaceLosers?: boolean): readonly unknown[];
}

export interface NondeterminismDetector {
  /** Works without `install`. */
  readonly createPromiseScope: () => PromiseScope;
  /**
   * Tries a promise scope.
   * @returns why it does not work fully in this process, if it does not
   * @throws PulseworkError NOT_SUPPORTED if it cannot work at all
   */
  readonly findPromiseTrackingProblem: () => string | undefined;
  /**
   * Wraps the globals. Outside the code of a `GuardedRun`, they behave as before.
   * @returns an idempotent uninstall function. The globals are restored when the last user calls it.
   */
  install(): () => void;
  /**
   * Calls `construct`, and returns the uses of globals by the constructors and field initialisers of classes with these
   * names. It is slow, so call it once for a class. Works without `install`.
   */
  probeConstruction(
    classNames: ReadonlySet<string>,
    construct: () => Promise<unknown>,
  ): Promise<readonly NondeterministicCall[]>;
}
