// The drills of each page under "In an incident" in docs/README.md.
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
  'worker-incidents': workerIncidents,
  'pulsar-incidents': pulsarIncidents,
  'tenant-incidents': tenantIncidents,
  troubleshooting,
  'repair-messages': repairMessages,
  'repair-dead-letters': repairDeadLetters,
  'late-workflows': lateWorkflows,
  'repair-workflows': repairWorkflows,
  'repair-steps': repairSteps,
  'roll-back': rollBack,
  'correct-a-bad-release': correctABadRelease,
  'database-incidents': databaseIncidents,
  restore,
};
