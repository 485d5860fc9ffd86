// Decides whether the new release could carry out a stored schedule, or the trigger messages that wait for a version.
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import { findVersion } from '../../../../workflow/define/runnable-workflow.js';
import { validateEvent } from '../../../../workflow/intake/event-validation.js';
import { triggerControllersOf } from '../../../../workflow/triggers/trigger-forwarding.js';
import { recordKindOf, workflowOfRecord } from '../../../../workflow/storage/internal/record-kinds.js';
import { findDroppedField } from '../../../../workflow/rollouts/dropped-fields.js';
import { scheduleStateOf, schedulesOf } from '../../../../workflow/schedules/schedule-record.js';
import type { RunningSchedule } from './schedule-changes.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';

export type ControllerProblemKind =
  | 'schedule-lacks-version'
  | 'schedule-rejected'
  | 'schedule-unreadable'
  | 'schedule-of-unknown-type'
  | 'triggers-lack-version';

export interface ControllerVerdict {
  /** The workflow, and the version that the record needs. */
  readonly name: string;
  readonly version: number;
  readonly isSchedule: boolean;
  /** The handlers of the triggers with which the version was first deployed. */
  readonly triggerHandlers?: readonly string[] | undefined;
  /** Set for a schedule that the config of the running release keeps. */
  readonly fromConfig?: RunningSchedule | undefined;
  readonly kind?: ControllerProblemKind | undefined;
  readonly cause?: string | undefined;
}

/** Returns undefined for a record that needs no particular definition. @throws store errors */
export async function judgeController(
  record: WorkflowRecord,
  stored: StoredWorkflows,
): Promise<ControllerVerdict | undefined> {
  const kind = recordKindOf(record);
  if (kind === 'schedule') return judgeSchedule(record, stored);
  if (kind !== 'triggers') return undefined;
  const name = workflowOfRecord(record);
  const { version } = record;
  const versions = stored.versions(name);
  if (versions.length === 0) return undefined;
  if (findVersion(versions, version) !== undefined) {
    const { fingerprints = {} } = (await triggerControllersOf(stored.records).getState(record)) ?? {};
    return { name, version, isSchedule: false, triggerHandlers: Object.keys(fingerprints) };
  }
  const copies = (await stored.records.runs.readOutline(record))?.inbox.length ?? 0;
  return copies === 0 ? undefined : { name, version, isSchedule: false, kind: 'triggers-lack-version' };
}

async function judgeSchedule(record: WorkflowRecord, stored: StoredWorkflows): Promise<ControllerVerdict | undefined> {
  const name = workflowOfRecord(record);
  const [newest] = stored.versions(name);
  const schedule = { name, version: 0, isSchedule: true };
  const snapshot = await schedulesOf(stored.records).read(record);
  if (snapshot instanceof Error) return newest && { ...schedule, kind: 'schedule-unreadable', cause: snapshot.message };
  const { options, isRemoved } = scheduleStateOf(snapshot);
  if (options === undefined) return undefined;
  // The config of the new release replaces or stops such a schedule.
  if (options.config !== undefined) {
    const { cron, timeZone, everyMs } = options;
    return isRemoved
      ? schedule
      : {
          ...schedule,
          fromConfig: { workflow: name, id: record.id, createdMs: record.createdMs, cron, timeZone, everyMs },
        };
  }
  if (newest === undefined) return { ...schedule, kind: 'schedule-of-unknown-type' };
  const { input, declaredFields, version = 1 } = options;
  if (version > newest.options.version) return { ...schedule, version, kind: 'schedule-lacks-version' };
  const key = { name, id: record.id };
  const tick = await validateEvent(key, { v: 1, kind: 'start', id: key.id, input, oldestVersion: version }, stored);
  if ('problem' in tick) return { ...schedule, kind: 'schedule-rejected', cause: tick.problem };
  const tickVersion = (tick.event.kind === 'start' ? tick.event.version : undefined) ?? version;
  const cause = await describeDroppedField({ ...record, name, version: tickVersion, input, declaredFields }, stored);
  return cause === undefined
    ? { ...schedule, version: tickVersion }
    : { ...schedule, kind: 'schedule-rejected', cause };
}

/** @param tick the record of a run that the schedule would start */
async function describeDroppedField(tick: WorkflowRecord, stored: StoredWorkflows): Promise<string | undefined> {
  const schema = findVersion(stored.versions(tick.name), tick.version)?.options.input;
  const field = schema && (await findDroppedField(schema, { record: { ...tick, status: 'running' }, journal: [] }));
  return field && `the schema drops its input field ${JSON.stringify(field)}, so its runs would wait`;
}
