// Finds the runs of a schedule that its `overlap` policy counts as busy.
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { recordKeyOf } from '../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { scheduleStateOf, schedulesOf } from './schedule-record.js';
import { SCHEDULE_ID_SEARCH_ATTRIBUTE, type ScheduleState } from './schedule-state.js';

/** `running` is listed twice, so that a workflow that is resumed between two queries is not missed. */
const UNFINISHED_STATUSES_TO_LIST = ['running', 'blocked', 'stuck', 'running'] as const;
/** Further workflows are found once these have ended. */
const MAX_LISTED_WORKFLOWS = 100;

/** Includes triggered, retried and forked workflows. The latest one may have removed its search attribute. */
export async function listOverlappingRuns(
  { runs }: WorkflowRecords,
  name: string,
  scheduleId: string,
  { options, lastId }: ScheduleState,
): Promise<readonly WorkflowRecord[]> {
  if ((options?.overlap ?? 'allow') === 'allow') return [];
  const filter = { name, attributes: { [SCHEDULE_ID_SEARCH_ATTRIBUTE]: scheduleId }, limit: MAX_LISTED_WORKFLOWS };
  const found = lastId === undefined ? [] : [await runs.getOutline({ name, id: lastId })];
  for (const status of UNFINISHED_STATUSES_TO_LIST) found.push(...(await runs.listOutlines({ ...filter, status })));
  const unfinished = found.flatMap((record) => (record === undefined || hasEnded(record.status) ? [] : record));
  return [...new Map(unfinished.map((record) => [record.id, record])).values()];
}

/** Returns a run beside which the schedule of `record` does not allow another. */
export async function findForbiddenOverlap(
  records: WorkflowRecords,
  { name, id, attributes }: WorkflowRecord,
): Promise<WorkflowRecord | undefined> {
  const scheduleId = attributes[SCHEDULE_ID_SEARCH_ATTRIBUTE];
  if (scheduleId === undefined) return undefined;
  const stored = await schedulesOf(records).read(recordKeyOf('schedule', name, scheduleId));
  if (stored instanceof Error) throw stored;
  const runs = await listOverlappingRuns(records, name, scheduleId, scheduleStateOf(stored));
  return runs.find((run) => run.id !== id);
}
