// The drills of docs/guides/incidents/repair-workflows.md.
import type { PageDrills } from '../drill.js';
import { hangingShipment, lingeringRuns, remotePayment } from './repair-steps/cancelled-runs.js';
import { hangingStep, unansweredRequest } from './repair-steps/hanging-steps.js';
import { earlyReturns, markedAsDone } from './repair-steps/refunds-by-hand.js';
import { completedChildren, unknownShipments } from './repair-steps/waiting-rollbacks.js';
import { troubledImport, wrongImport } from './repair-steps/wrong-starts.js';

export const repairSteps: PageDrills = {
  drills: [
    wrongImport,
    troubledImport,
    hangingStep,
    unansweredRequest,
    unknownShipments,
    completedChildren,
    markedAsDone,
    ...earlyReturns,
    hangingShipment,
    remotePayment,
    lingeringRuns,
  ],
};
