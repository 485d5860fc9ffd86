// The drills of docs/guides/incidents/repair-messages.md.
import type { PageDrills } from '../drill.js';
import { BLOCKED_KEYS } from './repair-messages/blocked-keys.js';
import { DUPLICATES } from './repair-messages/duplicates.js';
import { NEW_SUBSCRIPTIONS } from './repair-messages/new-subscriptions.js';
import { REPLAYS } from './repair-messages/replays.js';

export const repairMessages: PageDrills = {
  drills: [...DUPLICATES, ...NEW_SUBSCRIPTIONS, ...BLOCKED_KEYS, ...REPLAYS],
};
