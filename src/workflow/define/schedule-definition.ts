// The public options of a schedule.
import type { WorkflowReference } from './definition.js';

export const OVERLAP_POLICIES = ['allow', 'skip', 'queue', 'replace'] as const;
export const CATCH_UP_POLICIES = ['latest', 'all', 'none'] as const;

export interface ScheduleOptions<In = unknown> {
  /** A cron expression with five fields, or six with leading seconds. Set either this or `everyMs`. */
  readonly cron?: string | undefined;
  /** The IANA time zone of `cron`, such as `Europe/Berlin`. @default UTC */
  readonly timeZone?: string | undefined;
  /** An interval of at least one second. Ticks are its multiples since the Unix epoch. */
  readonly everyMs?: number | undefined;
  /** The input of each workflow. */
  readonly input: In;
  /** Search attributes of each workflow. @default none */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
  /**
   * What a tick does while a workflow of the schedule is unfinished: start anyway, start nothing, wait for its end, or cancel
   * it and wait for its end. Up to 100 ticks can wait, and `catchUp` decides about the rest. Triggered, retried and forked
   * workflows count as unfinished, but do not wait themselves.
   * @default 'allow'
   */
  readonly overlap?: (typeof OVERLAP_POLICIES)[number] | undefined;
  /** Which of the ticks that were missed during an outage still start a workflow. @default 'latest' */
  readonly catchUp?: (typeof CATCH_UP_POLICIES)[number] | undefined;
}

/** A schedule in the `schedules` option. It ticks for as long as a running worker has it. */
export interface ScheduleDefinition extends ScheduleOptions {
  /** The definition, class or name of one of the worker's workflows. Its newest version validates `input`. */
  readonly workflow: WorkflowReference;
  /** Identifies the schedule among those of its workflow. */
  readonly id: string;
}
