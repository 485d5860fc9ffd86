// Gives a store that runs without a server the traits of one that needs it.
import { BuiltInTraits, type StoreTraits, type StoreWithTraits } from '../../../src/ports/store-traits.js';

/** Call it before the engine or client that should see the traits starts. */
export function addBuiltInTraits(store: object, traits: Partial<StoreTraits>): void {
  const member: StoreWithTraits = {
    builtInTraits: new BuiltInTraits(store, { ...BuiltInTraits.of(store), ...traits }),
  };
  Object.assign(store, member);
}
