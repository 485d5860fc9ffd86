// Compares the sorted list with a plain sorted array, with enough items to split it many times.
import { expect, it } from 'vitest';
import { SortedList } from '../../../../src/stores/memory/sorted-list.js';
import { seeded } from '../../../support/seeded.js';

const byNumber = (a: number, b: number): number => a - b;

it('SortedList keeps its items unique and ordered through 5,000 inserts and deletes', () => {
  const random = seeded(7);
  const list = new SortedList<number>(byNumber);
  const plain = new Set<number>();
  const sorted = (): readonly number[] => [...plain].sort(byNumber);
  for (let n = 0; n < 8_000; n++) {
    const item = Math.floor(random() * 6_000);
    if (random() < 0.8) {
      list.add(item);
      plain.add(item);
    } else {
      list.delete(item);
      plain.delete(item);
    }
  }

  expect([...list.iterateFrom(() => true)]).toEqual(sorted());
  for (const bound of [-1, 0, 17, 2_999, 5_998, 6_000]) {
    expect([...list.iterateFrom((item) => item >= bound)]).toEqual(sorted().filter((item) => item >= bound));
  }
  for (const item of plain) list.delete(item);
  expect(list.isEmpty).toBe(true);
  list.add(5);
  expect([...list.iterateFrom(() => true)]).toEqual([5]);
});

it.each([
  ['upwards', (n: number) => n],
  ['downwards', (n: number) => 3_000 - n],
])('SortedList sorts items that are added %s', (_how, of) => {
  const list = new SortedList<number>(byNumber);
  for (let n = 0; n < 3_000; n++) list.add(of(n));

  expect([...list.iterateFrom(() => true)]).toEqual(Array.from({ length: 3_000 }, (_, n) => of(n)).sort(byNumber));
});
