// The drills of docs/guides/incidents/repair-workflows.md.
import type { PageDrills } from '../drill.js';
import { blockedByBug, blockedByDeploy, givenUpWhileBlocked } from './repair-workflows/blocked-runs.js';
import { loopAfterStep, loopAfterTimer } from './repair-workflows/endless-loops.js';
import { givenUpAfterFailure, retriedInBulk } from './repair-workflows/failed-runs.js';
import { pausedType } from './repair-workflows/paused-runs.js';
import { refundedInScope, restartedRuns, retriedAndForked } from './repair-workflows/retries-and-forks.js';
import { stuckRuns } from './repair-workflows/stuck-runs.js';

export const repairWorkflows: PageDrills = {
  drills: [
    loopAfterTimer,
    loopAfterStep,
    blockedByBug,
    blockedByDeploy,
    givenUpWhileBlocked,
    stuckRuns,
    pausedType,
    retriedInBulk,
    givenUpAfterFailure,
    retriedAndForked,
    restartedRuns,
    refundedInScope,
  ],
  withoutProcedure: {
    'Tell what a status means': 'It names `terminate()` only as the cause of a status.',
  },
};
