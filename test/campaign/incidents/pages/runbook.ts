// The drills of docs/guides/runbook.md.
import type { PageDrills } from '../drill.js';

export const runbook: PageDrills = { drills: [] };
