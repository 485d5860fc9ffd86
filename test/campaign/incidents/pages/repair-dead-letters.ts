// The drills of docs/guides/repair-dead-letters.md.
import type { PageDrills } from '../drill.js';

export const repairDeadLetters: PageDrills = { drills: [] };
