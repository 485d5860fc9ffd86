// The drills of docs/guides/late-workflows.md.
import type { PageDrills } from '../drill.js';

export const lateWorkflows: PageDrills = { drills: [] };
