// What a built-in store can do beyond the interfaces that users implement.
import type { Timers } from '../core/base/async/timers.js';
import type { WakeUpChannel } from './workflow/wake-up-channel.js';

export interface StoreTraits {
  /** `get` accepts `ReadHints`, and a `read` with limits is cheaper than a `get` of the whole record. */
  readonly omitsValues: boolean;
  /** `list` accepts a `HintedWorkflowFilter`. */
  readonly acceptsListHints: boolean;
  /** Concurrent starts share a commit, and so do the concurrent events of one workflow. Both keep their order. */
  readonly sharesStarts: boolean;
  /** Calls accept the offers and grants of `early-calls.ts`. */
  readonly acceptsEarlyCalls: boolean;
  readonly wakeUps: WakeUpChannel | undefined;
  /** Replaces the clock between polls, so that the test kit can skip the polls of an unchanged store. */
  readonly pollTimers: Timers | undefined;
}

const NO_TRAITS: StoreTraits = {
  omitsValues: false,
  acceptsListHints: false,
  sharesStarts: false,
  acceptsEarlyCalls: false,
  wakeUps: undefined,
  pollTimers: undefined,
};

/**
 * Keyed by identity, so that a wrapper around a store inherits nothing. A wrapper may need the values of the records that
 * pass through it, change their keys, or serve one call at a time.
 */
const traitsByStore: WeakMap<object, StoreTraits> = new WeakMap();

export function builtInTraitsOf(store: object): StoreTraits {
  return traitsByStore.get(store) ?? NO_TRAITS;
}

/** Call it before anything uses the store, because the engine and the outbox relay read the traits once. */
export function addBuiltInTraits(store: object, traits: Partial<StoreTraits>): void {
  traitsByStore.set(store, { ...builtInTraitsOf(store), ...traits });
}
