// The options and results of `Handlers`.

/** One handler on all workers. It contains only JSON values, and its texts are redacted. */
export interface HandlerOverview {
  readonly handler: string;
  readonly subscription: string;
  /**
   * `paused` lasts from `pause` until `resume`. `degraded` means that a worker has stopped some or all messages for
   * another reason, such as an outage or a blocked key. `offline` means that no worker reports the handler.
   */
  readonly state: 'running' | 'paused' | 'degraded' | 'offline';
  /** The reason of the pause, or the handler's problem. */
  readonly reason: string | undefined;
  /**
   * The unacknowledged messages, less the running ones. It includes delayed messages and retries. The broker counts a
   * producer batch as one message, so this count can be far too low if a producer batches.
   */
  readonly waiting: number | undefined;
  /** The runs in progress at each worker's latest report. A worker reports every 5 seconds. */
  readonly running: number | undefined;
  /** The handler's dead letters. */
  readonly dead: number | undefined;
  /** Explains each count that is undefined. */
  readonly whyUnknown: { readonly waiting?: string; readonly running?: string; readonly dead?: string };
  /** The first blocked keys of each worker, for `release` and `skip`. */
  readonly blockedKeys: readonly { readonly key: string; readonly messageId: string; readonly reason: string }[];
}

/** The options of a command to the workers of a handler. */
export interface HandlerCommandOptions {
  /** Selects the handler if several applications have one of that name. @default any */
  readonly subscription?: string | undefined;
  /** How long to wait for the workers to confirm. @default 10 s */
  readonly timeoutMs?: number | undefined;
}

/** How the workers of a handler answered a command. */
export interface HandlerCommandResult {
  /** The ids of the workers that have carried out the command. */
  readonly confirmed: readonly string[];
  /** The workers that have not confirmed. They may still carry out the command later. */
  readonly unconfirmed: readonly { readonly worker: string; readonly reason: string }[];
  /** The number of keys that a `release` or `skip` unblocked. */
  readonly unblocked: number;
  /** Set if `unconfirmed` may lack workers that run without `status`, because the broker did not list its consumers. */
  readonly warning: string | undefined;
}
