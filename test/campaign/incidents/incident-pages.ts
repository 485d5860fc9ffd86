// The drills of each page that an operator follows in an incident.
import type { PageDrills } from './drill.js';
import { correctABadRelease } from './pages/correct-a-bad-release.js';
import { databaseIncidents } from './pages/database-incidents.js';
import { lateWorkflows } from './pages/late-workflows.js';
import { pulsarIncidents } from './pages/pulsar-incidents.js';
import { repairDeadLetters } from './pages/repair-dead-letters.js';
import { repairMessages } from './pages/repair-messages.js';
import { repairSteps } from './pages/repair-steps.js';
import { repairWorkflows } from './pages/repair-workflows.js';
import { restore } from './pages/restore.js';
import { rollBack } from './pages/roll-back.js';
import { runbook } from './pages/runbook.js';
import { tenantIncidents } from './pages/tenant-incidents.js';
import { troubleshooting } from './pages/troubleshooting.js';
import { workerIncidents } from './pages/worker-incidents.js';

export const DRILLS_BY_PAGE: Readonly<Record<string, PageDrills>> = {
  runbook,
  troubleshooting: together(troubleshooting, workerIncidents),
  'pulsar-incidents': pulsarIncidents,
  tenants: tenantIncidents,
  'repair-messages': repairMessages,
  'dead-letters': repairDeadLetters,
  'late-workflows': lateWorkflows,
  'repair-workflows': together(repairWorkflows, repairSteps),
  'roll-back': together(rollBack, correctABadRelease),
  'database-incidents': together(databaseIncidents, restore),
};

/** Joins the drills of a page's two subjects. */
function together(first: PageDrills, second: PageDrills): PageDrills {
  return {
    drills: [...first.drills, ...second.drills],
    withoutProcedure: { ...first.withoutProcedure, ...second.withoutProcedure },
  };
}
