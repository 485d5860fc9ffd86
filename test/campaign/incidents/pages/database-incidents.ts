// The drills of docs/guides/incidents/database-incidents.md.
import type { PageDrills } from '../drill.js';
import { automaticFailover, promotion } from './database-incidents/failovers.js';
import { ownQueriesFail, storesDown } from './database-incidents/outages.js';
import { largeTables, lockedTable } from './database-incidents/upkeep.js';

export const databaseIncidents: PageDrills = {
  drills: [storesDown, automaticFailover, promotion, ownQueriesFail, lockedTable, largeTables],
  withoutProcedure: {
    'The database has no free connections': 'The stores retry by themselves, and "After the outage" has the repair.',
  },
};
