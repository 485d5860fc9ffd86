import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { DueTimeMinHeap } from '../../../../../src/pulsar/shared/redelivery/due-time-min-heap.js';

it('DueTimeMinHeap returns its items in due time order after random updates and removals', async () => {
  const changes = fc.array(
    fc.record({ slot: fc.nat(20), dueMs: fc.integer({ min: -50, max: 50 }), remove: fc.boolean() }),
    { maxLength: 100 },
  );
  await fc.assert(
    fc.property(changes, (program) => {
      const heap = new DueTimeMinHeap();
      const model = new Map<number, number>();
      heap.reserve(5);
      heap.reserve(21);
      for (const { slot, dueMs, remove } of program) {
        if (!heap.has(slot)) heap.add(slot, dueMs);
        else if (remove) heap.remove(slot);
        else heap.moveEarlier(slot, dueMs);
        const known = model.get(slot);
        if (known === undefined) model.set(slot, dueMs);
        else if (remove) model.delete(slot);
        else model.set(slot, Math.min(known, dueMs));
      }
      expect(drained(heap)).toEqual([...model.values()].sort((a, b) => a - b));
    }),
    { numRuns: 300, seed: 7 },
  );
});

it('DueTimeMinHeap stays ordered when a removal moves an item below a parent that is due later', () => {
  const heap = new DueTimeMinHeap();
  heap.reserve(7);
  [0, 10, 1, 20, 21, 2, 3].forEach((dueMs, slot) => heap.add(slot, dueMs));
  heap.remove(3);
  expect(drained(heap)).toEqual([0, 1, 2, 3, 10, 21]);
});

it('an empty DueTimeMinHeap has size 0, and its earliestSlot and earliestDueMs are undefined', () => {
  const heap = new DueTimeMinHeap();
  expect([heap.earliestSlot, heap.earliestDueMs, heap.has(0), heap.size]).toEqual([undefined, undefined, false, 0]);
});

function drained(heap: DueTimeMinHeap): number[] {
  const dueTimes: number[] = [];
  for (let slot = heap.earliestSlot; slot !== undefined; slot = heap.earliestSlot) {
    dueTimes.push(heap.dueMs(slot));
    heap.remove(slot);
  }
  return dueTimes;
}
