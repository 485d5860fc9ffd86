// One-line descriptions of workflows and schedules, for lists.
import { formatDuration } from '../../../core/base/format-duration.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { describeWait } from '../../../workflow/execution/command.js';
import type { ScheduleOptions } from '../../../workflow/define/schedule-definition.js';

/** The workflow's error, its failing step, or its first wait. */
export function describeErrorOrWait(
  { error, waits: [wait] }: WorkflowRecord,
  failingStep?: string,
): string | undefined {
  if (error !== undefined || wait === undefined) return error?.message;
  return failingStep ?? `waits for ${describeWait(wait)}`;
}

export function describeScheduleTiming({ cron, timeZone = 'UTC', everyMs }: ScheduleOptions): string {
  if (cron !== undefined) return `${cron} (${timeZone})`;
  return everyMs === undefined ? 'unreadable' : `every ${formatDuration(everyMs)}`;
}
