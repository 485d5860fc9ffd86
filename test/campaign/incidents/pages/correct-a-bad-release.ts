// The drills of docs/guides/incidents/roll-back.md.
import type { PageDrills } from '../drill.js';
import { rerunStep, wrongCharges } from './correct-a-bad-release/completed-runs.js';
import { replacedQuotes, reusedIds, unpaidOrders, wrongKeys } from './correct-a-bad-release/replays.js';

export const correctABadRelease: PageDrills = {
  drills: [unpaidOrders, replacedQuotes, wrongCharges, wrongKeys, reusedIds, rerunStep],
};
