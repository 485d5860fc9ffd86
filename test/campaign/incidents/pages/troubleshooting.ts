// The drills of docs/guides/troubleshooting.md.
import type { PageDrills } from '../drill.js';

export const troubleshooting: PageDrills = { drills: [] };
