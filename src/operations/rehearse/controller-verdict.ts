// Decides whether the new release could carry out a stored schedule, or the trigger messages that wait for a version.
import { isUnreadableData } from '../../core/records/workflow-codec.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { findVersion } from '../../workflow/define/runnable-workflow.js';
import { validateEvent } from '../../workflow/intake/event-validation.js';
import { TRIGGER_RECORD_PREFIX, type TriggerState } from '../../workflow/intake/trigger-forwarding.js';
import { scheduleStateOf } from '../../workflow/schedules/schedule-record.js';
import { SCHEDULE_RECORD_PREFIX } from '../../workflow/schedules/schedule-state.js';
import type { StoredWorkflows } from './stored-workflows.js';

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
  readonly kind?: ControllerProblemKind | undefined;
  readonly cause?: string | undefined;
}

/** Returns undefined for a record that needs no particular definition. @throws store errors */
export async function judgeController(
  record: WorkflowRecord,
  stored: StoredWorkflows,
): Promise<ControllerVerdict | undefined> {
  if (record.name.startsWith(SCHEDULE_RECORD_PREFIX)) return judgeSchedule(record, stored);
  if (!record.name.startsWith(TRIGGER_RECORD_PREFIX)) return undefined;
  const [name, { version }] = [record.name.slice(TRIGGER_RECORD_PREFIX.length), record];
  const versions = stored.versions(name);
  if (versions.length === 0) return undefined;
  if (findVersion(versions, version) !== undefined) {
    const decoded = await stored
      .store('reading triggers', (store) => store.get(record))
      .catch((error: unknown) => {
        if (!isUnreadableData(error)) throw error;
      });
    const { fingerprints = {} } = (decoded?.input ?? {}) as Partial<TriggerState>;
    return { name, version, isSchedule: false, triggerHandlers: Object.keys(fingerprints) };
  }
  const copies = (await stored.reader.read(record))?.inbox.length ?? 0;
  return copies === 0 ? undefined : { name, version, isSchedule: false, kind: 'triggers-lack-version' };
}

async function judgeSchedule(record: WorkflowRecord, stored: StoredWorkflows): Promise<ControllerVerdict | undefined> {
  const name = record.name.slice(SCHEDULE_RECORD_PREFIX.length);
  const [newest] = stored.versions(name);
  const schedule = { name, version: 0, isSchedule: true };
  const snapshot = await stored
    .store('reading a schedule', (store) => store.read(record))
    .catch((error: unknown) => {
      if (!isUnreadableData(error)) throw error;
      return error;
    });
  if (snapshot instanceof Error) return newest && { ...schedule, kind: 'schedule-unreadable', cause: snapshot.message };
  const { options } = scheduleStateOf(snapshot);
  if (options === undefined) return undefined;
  // The config of the new release replaces or stops such a schedule.
  if (options.config !== undefined) return schedule;
  if (newest === undefined) return { ...schedule, kind: 'schedule-of-unknown-type' };
  const { input, version = 1 } = options;
  if (version > newest.options.version) return { ...schedule, version, kind: 'schedule-lacks-version' };
  const key = { name, id: record.id };
  const tick = await validateEvent(key, { v: 1, kind: 'start', id: key.id, input, oldestVersion: version }, stored);
  if ('problem' in tick) return { ...schedule, kind: 'schedule-rejected', cause: tick.problem };
  return { ...schedule, version: (tick.event.kind === 'start' ? tick.event.version : undefined) ?? version };
}
