// What a built-in store can do beyond the interfaces that users implement.
import type { Timers } from '../core/base/timers.js';
import { storesThatOmitListedValues, storesThatOmitValues } from './omitted-values.js';
import { pollTimersByStore } from './poll-timers.js';
import { storesThatShareStarts } from './shared-starts.js';
import { wakeUpChannelByStore, type WakeUpChannel } from './wake-up-channel.js';

export interface StoreTraits {
  /** `get` accepts `ReadHints`, and a `read` with limits is cheaper than a `get` of the whole record. */
  readonly omitsValues: boolean;
  /** `list` accepts a `HintedWorkflowFilter`. */
  readonly acceptsListHints: boolean;
  /** Concurrent starts share a commit, and so do the concurrent events of one workflow. Both keep their order. */
  readonly sharesStarts: boolean;
  readonly wakeUps: WakeUpChannel | undefined;
  /** Replaces the clock between polls, so that the test kit can skip the polls of an unchanged store. */
  readonly pollTimers: Timers | undefined;
}

export function builtInTraitsOf(store: object): StoreTraits {
  return {
    omitsValues: storesThatOmitValues.has(store),
    acceptsListHints: storesThatOmitValues.has(store) || storesThatOmitListedValues.has(store),
    sharesStarts: storesThatShareStarts.has(store),
    wakeUps: wakeUpChannelByStore.get(store),
    pollTimers: pollTimersByStore.get(store),
  };
}
