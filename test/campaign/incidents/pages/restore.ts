// The drills of docs/guides/restore.md.
import type { PageDrills } from '../drill.js';

export const restore: PageDrills = { drills: [] };
