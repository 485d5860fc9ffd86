// The drills of docs/guides/incidents/roll-back.md.
import type { PageDrills } from '../drill.js';
import { changedMessages, changedWorkflows } from './roll-back/one-way-changes.js';
import { badCode, missingVersion, newTriggers, scheduleInput } from './roll-back/rollbacks.js';

export const rollBack: PageDrills = {
  drills: [newTriggers, badCode, missingVersion, scheduleInput, changedWorkflows, changedMessages],
};
