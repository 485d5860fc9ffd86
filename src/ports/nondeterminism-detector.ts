// Detects the use of nondeterministic globals in code that is replayed.

export interface NondeterministicCall {
  /** E.g. `Date.now()`. */
  readonly expression: string;
  /** The deterministic replacement, e.g. `flow.now()`. */
  readonly deterministicAlternative: string;
  /** File and line of the caller, where it is known: `order.ts:12`. */
  readonly sourceLocation: string | undefined;
}

/** Follows the promises of one workflow execution. Their rejections never reach the process as unhandled. */
export interface PromiseScope {
  /** Runs `code`, and the promise callbacks of this scope that it triggers. */
  run(code: () => void): void;
  /** The value that the running code has inherited from `withContext`. */
  readonly context: unknown;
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
   * Wraps the globals without changing their behaviour.
   * @returns an idempotent uninstall function. The globals are restored when the last user calls it.
   */
  install(): () => void;
  /**
   * Returns `run()`. While the guard is installed, each use of a global in that async context is reported and then
   * performed. Uses inside Node and installed packages are ignored, except for cryptographic random values.
   * @param constructedClasses limits the guard to the constructors and field initialisers of classes with these names
   */
  runWithDetection<T>(
    report: (use: NondeterministicCall) => void,
    run: () => T,
    constructedClasses?: ReadonlySet<string>,
  ): T;
}
