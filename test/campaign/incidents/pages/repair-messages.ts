// The drills of docs/guides/repair-messages.md.
import type { PageDrills } from '../drill.js';

export const repairMessages: PageDrills = { drills: [] };
