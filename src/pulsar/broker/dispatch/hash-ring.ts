// The consistent hash ring by which Key_Shared gives each key to a consumer (K-03, K-05). Every number here is part of
// the protocol's behaviour: the same names must own the same keys as on a Pulsar broker.
import { murmur3 } from '../../../core/message/key-hash.js';
import { bisectFirstIndex } from '../base/bisect.js';
import type { KeySelector } from './key-selector.js';

const RING_POINTS_PER_CONSUMER = 100;
/** Slots run from 1 to 65,535: 0 means "not set". */
const HASH_SLOT_COUNT = 65_535;

/** The slot of a key hash. */
export function slotOf(keyHash: number): number {
  return (keyHash % HASH_SLOT_COUNT) + 1;
}

export class HashRing<Owner extends { readonly name: string }> implements KeySelector<Owner> {
  /** The owners of each point. On a collision, the first owner holds the point and the others queue for it. */
  readonly #ownersByPoint = new Map<number, Owner[]>();
  /** Computed lazily, because consumers often join and leave in groups. */
  #sortedPoints: readonly number[] | undefined;
  /** Owners by name and index. The index gives consumers with the same name different points. */
  readonly #ownersByName = new Map<string, (Owner | undefined)[]>();

  slotOf(keyHash: number): number {
    return slotOf(keyHash);
  }

  add(owner: Owner): void {
    const namesakes = this.#ownersByName.get(owner.name) ?? [];
    const free = namesakes.indexOf(undefined);
    const index = free < 0 ? namesakes.length : free;
    namesakes[index] = owner;
    this.#ownersByName.set(owner.name, namesakes);
    for (const point of generateRingPoints(owner.name, index)) {
      const owners = this.#ownersByPoint.get(point);
      if (owners === undefined) this.#ownersByPoint.set(point, [owner]);
      else owners.push(owner);
    }
    this.#sortedPoints = undefined;
  }

  remove(owner: Owner): void {
    const namesakes = this.#ownersByName.get(owner.name) ?? [];
    const index = namesakes.indexOf(owner);
    if (index < 0) return;
    namesakes[index] = undefined;
    if (namesakes.every((namesake) => namesake === undefined)) this.#ownersByName.delete(owner.name);
    for (const point of generateRingPoints(owner.name, index)) {
      const owners = this.#ownersByPoint.get(point) ?? [];
      const at = owners.indexOf(owner);
      if (at >= 0) owners.splice(at, 1);
      if (owners.length === 0) this.#ownersByPoint.delete(point);
    }
    this.#sortedPoints = undefined;
  }

  /** Returns the owner of the first point at or after `slot`, wrapping around the ring. */
  select(slot: number): Owner | undefined {
    const sorted = (this.#sortedPoints ??= [...this.#ownersByPoint.keys()].sort((a, b) => a - b));
    const point = sorted[bisectFirstIndex(sorted.length, (i) => (sorted[i] ?? Infinity) >= slot)] ?? sorted[0];
    return point === undefined ? undefined : this.#ownersByPoint.get(point)?.[0];
  }
}

function* generateRingPoints(name: string, index: number): Generator<number> {
  for (let i = 0; i < RING_POINTS_PER_CONSUMER; i++) yield slotOf(murmur3(`${name}\0${index}\0${i}`));
}
