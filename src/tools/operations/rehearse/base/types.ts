// The options and the report of `rehearse`.
import type { PointInTime } from '../../../../core/base/temporal.js';

/** The options of `rehearse`. */
export interface RehearseOptions {
  /** The most waiting messages, and the most recent ones, to decode for each handler and topic. @default 10,000 */
  readonly sample?: number | undefined;
  /** Acknowledged messages count as recent from this time on. @default 24 hours ago */
  readonly since?: PointInTime | undefined;
  /**
   * Accepts the findings with these `acceptName`s, which then are warnings that fail no rehearsal. A subscription's name
   * stands for the errors on all its topics.
   * @default none
   */
  readonly accept?: readonly string[] | undefined;
  /** Also fails the rehearsal for a warning that is not accepted. @default false */
  readonly strict?: boolean | undefined;
  /** Stops the rehearsal, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Called after each group of runs or messages. */
  readonly onProgress?: ((progress: RehearsalProgress) => void) | undefined;
}

/** How far a rehearsal is. */
export interface RehearsalProgress {
  /** `workflows`, or the full name of the topic that is being read. */
  readonly subject: string;
  readonly done: number;
  /** An estimate. */
  readonly total: number;
}

/** One cause of harm, or one piece of advice. */
export interface RehearsalFinding {
  readonly check: 'connection' | 'workflows' | 'versions' | 'messages' | 'schemas' | 'handlers';
  /** `error` means that the deploy would do harm, and `unchecked` that it may. Both fail the rehearsal. */
  readonly status: 'error' | 'unchecked' | 'warning' | 'info';
  readonly message: string;
  /** The number of runs, schedules or messages that the finding covers. */
  readonly count?: number | undefined;
  /** The ids of up to five of them. */
  readonly examples?: readonly string[] | undefined;
  readonly fix?: string | undefined;
  /** The name to list in the `accept` option if the outcome is intended. Each warning has one until it is accepted. */
  readonly acceptName?: string | undefined;
  /**
   * Replaces the message as the source of a warning's name. Set it if the message has counts or examples, which change
   * between two rehearsals of one release.
   * @internal
   */
  readonly identity?: readonly unknown[] | undefined;
}

/** The result of `rehearse`. */
export interface Rehearsal {
  /**
   * Whether no finding is an `error`, `unchecked` or, with `strict`, a warning that is not accepted. It says nothing
   * about the parts in `notChecked`.
   */
  readonly ok: boolean;
  /** The most serious come first. */
  readonly findings: readonly RehearsalFinding[];
  /** What the verdict rests on. */
  readonly checked: {
    readonly runs: number;
    /** The completed runs that were replayed, to see what awaits the unfinished ones. */
    readonly completedRuns?: number | undefined;
    readonly schedules: number;
    readonly schemas: number;
    readonly subscriptions: number;
    readonly topics: readonly TopicSample[];
  };
  /** What the verdict does not cover, such as the code inside steps and handlers. */
  readonly notChecked?: readonly string[] | undefined;
}

/** What one check adds to the report. */
export type PartialReport = Pick<Rehearsal, 'findings'> & { readonly notChecked: readonly string[] };

/** The messages of one topic that were decoded for one handler. */
export interface TopicSample {
  readonly handler: string;
  readonly topic: string;
  readonly waiting: number;
  /** Whether more messages wait than were decoded. */
  readonly hasMoreWaiting: boolean;
  readonly recent: number;
}
