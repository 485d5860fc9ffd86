// The drills of docs/guides/repair-workflows.md.
import type { PageDrills } from '../drill.js';

export const repairWorkflows: PageDrills = { drills: [] };
