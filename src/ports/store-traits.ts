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

/** A built-in store. The engine and the outbox relay read the member once. */
export interface StoreWithTraits {
  readonly builtInTraits: BuiltInTraits;
}

/**
 * The traits of one store. A wrapper may copy or forward the member, but does not get the traits with it. It may need the
 * values of the records that pass through it, change their keys, or serve one call at a time.
 */
export class BuiltInTraits {
  readonly #owner: object;
  readonly #traits: StoreTraits;

  constructor(owner: object, traits: Partial<StoreTraits>) {
    this.#owner = owner;
    this.#traits = { ...NO_TRAITS, ...traits };
  }

  static of(store: object): StoreTraits {
    const member: unknown = Reflect.get(store, 'builtInTraits');
    // Unlike `instanceof`, this check also rejects a proxy of the member.
    const isBuiltIn = typeof member === 'object' && member !== null && #owner in member;
    return isBuiltIn && member.#owner === store ? member.#traits : NO_TRAITS;
  }
}
