// The drills of docs/guides/correct-a-bad-release.md.
import type { PageDrills } from '../drill.js';

export const correctABadRelease: PageDrills = { drills: [] };
