// The drills of docs/guides/roll-back.md.
import type { PageDrills } from '../drill.js';

export const rollBack: PageDrills = { drills: [] };
