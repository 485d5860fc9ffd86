// The drills of docs/guides/incidents/troubleshooting.md.
import type { PageDrills } from '../drill.js';
import { MISSING_GRANTS } from './troubleshooting/missing-grants.js';
import { REJECTED_ROWS } from './troubleshooting/outbox.js';
import { STALLS } from './troubleshooting/stalls.js';
import { UNDECODABLE_MESSAGES } from './troubleshooting/undecodable-messages.js';

export const troubleshooting: PageDrills = {
  drills: [MISSING_GRANTS, ...STALLS, ...UNDECODABLE_MESSAGES, REJECTED_ROWS],
  withoutProcedure: {
    '3. If the subscription is paused, check `pausedBy`':
      'It names a waiting retry as a cause, and links to the sections that release, skip, resume and roll back.',
  },
};
