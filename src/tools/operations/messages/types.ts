// The options and results of the operations on retained messages. All texts in the results are redacted.
import type { PointInTime } from '../../../core/base/temporal.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';

export interface MessageRange {
  /** The earliest publish time, inclusive. @default 24 hours before `until` */
  readonly since?: PointInTime | undefined;
  /** The latest publish time, exclusive. @default the start of the call */
  readonly until?: PointInTime | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface FindOptions extends MessageRange {
  /** A topic, as named on the broker. @default the sources of all handlers */
  readonly topic?: string | undefined;
  /** How many of the newest matches to return. @default 20 */
  readonly limit?: number | undefined;
  /** Called after every 1,000 messages. */
  readonly onProgress?: ((scanned: number) => void) | undefined;
}

export interface HandlerFate {
  readonly handler: string;
  /** `waiting` includes a handler that is running. The detail of `unknown` has the last known state, if there is one. */
  readonly state: 'waiting' | 'retrying' | 'dead-lettered' | 'acknowledged' | 'unknown';
  readonly detail?: string | undefined;
  readonly deadLetterId?: string | undefined;
}

export interface MessageStory {
  /** The original id. */
  readonly id: string;
  readonly topic: string;
  readonly key: string | undefined;
  /** Undefined if only a retry or dead letter of the message was found. */
  readonly publishTimeMs: number | undefined;
  readonly traceId: string | undefined;
  readonly properties: Readonly<Record<string, string>>;
  /** The first 16,384 characters of the decoded payload. */
  readonly payload: string;
  readonly handlers: readonly HandlerFate[];
  /** The workflows that published the message, that its triggers address, or whose id is its key. */
  readonly workflows: readonly { readonly name: string; readonly id: string; readonly status: string }[];
}

/** Says how far a result can be trusted. */
export interface Findings {
  /** The facts that the operation could not establish, and its warnings. */
  readonly notes: readonly string[];
  /** False if the operation was interrupted, a check failed, or less was done than was asked. */
  readonly isComplete: boolean;
}

export interface FindResult extends Findings {
  /** Newest first. */
  readonly messages: readonly MessageStory[];
  /** The workflows whose id is the term. Omitted if there are none. */
  readonly workflows?: MessageStory['workflows'] | undefined;
  readonly scanned: number;
  readonly sinceMs: number;
  readonly untilMs: number;
}

export interface ReplayOptions extends MessageRange {
  readonly handler: string;
  /** The earliest publish time, inclusive. */
  readonly since: PointInTime;
  /** A binary key is written in base64. */
  readonly key?: string | undefined;
  /** Like `key`, but a message may have any of these keys. @default all */
  readonly keys?: readonly string[] | undefined;
  /** Runs `idempotent` and `effects` once more, gives outputs new ids and lets triggers start new runs. @default false */
  readonly again?: boolean | undefined;
  /** Only these event types of a handler with routes. @default all */
  readonly types?: readonly (string | number | boolean)[] | undefined;
  /**
   * For a trigger: keeps only the newest start of each workflow id, and only if its run has another input. Signals reach
   * only the runs that this `replayId` began. @default false
   */
  readonly newest?: boolean | undefined;
  /** With `again` and `newest`: cancels an unfinished run that has another input, and starts after it. @default false */
  readonly replace?: boolean | undefined;
  /** The `position` of an interrupted replay with the same options. Its finished messages are left out. */
  readonly from?: string | undefined;
  /** With `again`, recorded work runs once for each replay id. @default a new id */
  readonly replayId?: string | undefined;
  /** Counts the messages without running the handler. @default false */
  readonly dryRun?: boolean | undefined;
  /** Called after each message. */
  readonly onProgress?: ((progress: ReplayProgress) => void) | undefined;
}

export interface ReplayProgress {
  readonly scanned: number;
  readonly selected: number;
  readonly completed: number;
  /** Messages whose work was already recorded, so that it did not run. */
  readonly suppressed: number;
  /** Messages that the replay dead-lettered. */
  readonly failed: number;
  /** Matching messages that are unreadable, unfinished or dead-lettered, or whose workflow is still running. */
  readonly skipped: number;
  /** The value for `from`. Progress has it every 10 seconds and before an error, and a result if it was interrupted. */
  readonly position?: string | undefined;
  /** Set just before a replay to a trigger deletes the history of this run. */
  readonly replacing?: WorkflowKey | undefined;
}

export interface ReplayWorkflowCounts {
  /** Starts of an id that had no run. */
  readonly runsStarted: number;
  /** Runs whose history was deleted for a new run. */
  readonly runsReplaced: number;
  readonly startsIgnored: number;
  /** The signals that the replaced runs had received. A new run does not inherit them. */
  readonly signalsNeeded: number;
}

export interface ReplayResult extends ReplayProgress, Findings {
  readonly replayId: string;
  /** The effect of a replay to a trigger, or of a handler's outputs on triggers. A dry run predicts only the former. */
  readonly workflows?: ReplayWorkflowCounts | undefined;
  /** The runs behind `workflows.runsReplaced`, up to 250,000. Absent if there are none. */
  readonly replacedRuns?: readonly WorkflowKey[] | undefined;
  /** The commands that continue the repair, in order. */
  readonly nextCommands?: readonly string[] | undefined;
  /** Set if one of `nextCommands` runs recorded work again, including any payment. */
  readonly nextRepeatsWork?: true | undefined;
}

export interface EraseOutcomesOptions {
  /** A handler with `idempotent` or `effects`. */
  readonly handler: string;
  /** The texts that its `key` function returned. */
  readonly keys: readonly string[];
  /** Counts the records without changing them. @default false */
  readonly dryRun?: boolean | undefined;
}

export interface EraseOutcomesResult extends Findings {
  /** The number of records. Each event type, replay and redrive of a key can have its own. */
  readonly erased: number;
}

export interface RetriesOptions {
  /** @default all handlers */
  readonly handler?: string | undefined;
  /** The original id of one message. @default all messages */
  readonly id?: string | undefined;
  /** How many retries to list. All are counted, and all are run. @default 50 */
  readonly limit?: number | undefined;
  /** Stops the operation. The result is then marked as incomplete. */
  readonly signal?: AbortSignal | undefined;
  /** Called with the number of retries that have been found or run so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

export interface WaitingMessage {
  readonly handler: string;
  readonly id: string;
  readonly waitsIn: 'worker' | 'retry-topic';
  readonly failures: number;
  /** Epoch milliseconds. */
  readonly dueMs: number;
}

export interface RetriesResult extends Findings {
  readonly total: number;
  readonly retries: readonly WaitingMessage[];
}
