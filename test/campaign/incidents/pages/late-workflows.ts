// The drills of docs/guides/incidents/late-workflows.md.
import type { PageDrills } from '../drill.js';
import { extraRun, missedTick } from './late-workflows/schedules.js';
import { fullLimit, givingUp, lostSignal, missingMessage, startByHand } from './late-workflows/waiting-runs.js';

export const lateWorkflows: PageDrills = {
  drills: [fullLimit, missingMessage, startByHand, lostSignal, givingUp, missedTick, extraRun],
};
