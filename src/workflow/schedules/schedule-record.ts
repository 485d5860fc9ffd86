// Reads and changes the controller of a schedule.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { ControllerSnapshot } from '../storage/internal/controller-record.js';
import type { Controllers } from '../storage/internal/controllers.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { EMPTY_SCHEDULE_STATE, applyCommand, type ScheduleCommand, type ScheduleState } from './schedule-state.js';

export type ScheduleSnapshot = ControllerSnapshot<ScheduleState, ScheduleCommand>;

export function schedulesOf(records: WorkflowRecords): Controllers<ScheduleState, ScheduleCommand> {
  return records.controllers('schedule');
}

/** Includes the commands that no worker has applied yet. */
export function scheduleStateOf(snapshot: ScheduleSnapshot | undefined): ScheduleState {
  return snapshot?.commands.reduce(applyCommand, snapshot.state) ?? EMPTY_SCHEDULE_STATE;
}

export function sendScheduleCommand(
  records: WorkflowRecords,
  key: WorkflowKey,
  command: ScheduleCommand,
  unique: string,
): Promise<void> {
  const event = { eventId: `${command.atMs}/${unique}`, command, nowMs: command.atMs };
  return schedulesOf(records).send(key, event, command.kind === 'set' ? EMPTY_SCHEDULE_STATE : undefined);
}
