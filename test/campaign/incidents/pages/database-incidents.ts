// The drills of docs/guides/database-incidents.md.
import type { PageDrills } from '../drill.js';

export const databaseIncidents: PageDrills = { drills: [] };
