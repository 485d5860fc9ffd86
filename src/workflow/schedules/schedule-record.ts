// Reads and changes the store record of a schedule.
import type { WorkflowKey, WorkflowSnapshot, WorkflowStore } from '../../ports/workflow-store.js';
import { sendCommand } from '../records/controller-commands.js';
import { EMPTY_SCHEDULE_STATE, applyCommand, type ScheduleCommand, type ScheduleState } from './schedule-state.js';

export const SCHEDULE_RECORD_ATTRIBUTES: Readonly<Record<string, string>> = { 'pulsework.controller': 'schedule' };
const NEW_SCHEDULE = { state: EMPTY_SCHEDULE_STATE, attributes: SCHEDULE_RECORD_ATTRIBUTES };

/** Includes the commands that no worker has applied yet. */
export function scheduleStateOf(snapshot: WorkflowSnapshot | undefined): ScheduleState {
  if (snapshot?.record.status !== 'running') return EMPTY_SCHEDULE_STATE;
  return snapshot.inbox
    .map(({ payload }) => payload as ScheduleCommand)
    .reduce(applyCommand, snapshot.record.input as ScheduleState);
}

export function sendScheduleCommand(
  store: WorkflowStore,
  key: WorkflowKey,
  command: ScheduleCommand,
  unique: string,
): Promise<void> {
  const event = { eventId: `${command.atMs}/${unique}`, command, nowMs: command.atMs };
  return sendCommand(store, key, event, command.kind === 'set' ? NEW_SCHEDULE : undefined);
}
