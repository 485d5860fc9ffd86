// The drills of docs/guides/handlers/dead-letters.md.
import type { PageDrills } from '../drill.js';
import { JAVA_LETTERS } from './repair-dead-letters/java-letters.js';
import { PURGES } from './repair-dead-letters/purges.js';
import { REDRIVES } from './repair-dead-letters/redrives.js';

export const repairDeadLetters: PageDrills = {
  drills: [...REDRIVES, ...PURGES, JAVA_LETTERS],
  under: 'Repair dead letters',
};
