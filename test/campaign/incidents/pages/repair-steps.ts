// The drills of docs/guides/repair-steps.md.
import type { PageDrills } from '../drill.js';

export const repairSteps: PageDrills = { drills: [] };
