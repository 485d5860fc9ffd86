// The facts that tie the results of `flow.map` to its list.
import { expect, it } from 'vitest';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { findListChange, objectHashOf, withMapFacts } from '../../../../../src/workflow/execution/flow/map-items.js';
import { builtStep } from '../../../../support/workflow/built-commands.js';
import { DECLINED, completed, failed } from '../../../../support/workflow/built-runs.js';

const MAP = { name: 'charge', ordinal: 0, concurrency: 1, mayFreeSlot: () => false };
const stepFor = (item: unknown, itemCount = 3) =>
  builtStep({
    mapRole: {
      kind: 'item',
      name: 'charge',
      itemCount,
      index: 0,
      item,
      items: [item],
      objectHash: objectHashOf(item),
      map: MAP,
    },
  });
const startOf = (itemCount: number) => builtStep({ mapRole: { kind: 'start', name: 'charge', itemCount } });

function record<Entry extends JournalEntry>(
  step: ReturnType<typeof builtStep>,
  entry: Entry,
  id = 'a',
  origin?: string,
) {
  const run = { commands: [step], record: { id }, origin: origin === undefined ? undefined : { id: origin } };
  return withMapFacts(run, entry) as Entry;
}

it.each<[string, unknown, unknown, number, RegExp | undefined]>([
  ['the same string', 'x', 'x', 3, undefined],
  ['another string', 'x', 'y', 3, /another item at index 0/],
  ['another number', 1, 2, 3, /another item at index 0/],
  ['the same string in a shorter list', 'x', 'x', 1, undefined],
  ['a changed object', { a: 1 }, { a: 2 }, 3, /no longer has/],
  ['an object in a shorter list', { a: 1 }, { a: 1 }, 2, /has 3 items .* the code has 2/],
  ['an object that has become a string', { a: 1 }, 'x', 3, /no longer has/],
  ['a string that has become an object', 'x', { a: 1 }, 3, /no longer has/],
  ['an item that is not data', () => 1, () => 2, 3, undefined],
])(
  'a replay reports a changed list only if a result may belong to another item: %s',
  (_, before, after, itemCount, problem) => {
    const found = findListChange(stepFor(after, itemCount), record(stepFor(before), completed(0)));

    expect(found).toEqual(problem && expect.stringMatching(problem));
  },
);

it('a retry may shorten the list, but not a replay, and not so that it keeps the result of another item', () => {
  const start = record(startOf(3), completed(0));
  const item = record(stepFor('x'), completed(0));

  expect(findListChange(startOf(2), start)).toContain('has 3 items');
  expect(findListChange(startOf(2), { ...start, keptMs: 0 })).toBeUndefined();
  expect(findListChange(stepFor('y'), { ...item, keptMs: 0 })).toContain('another item');
});

it.each<[string, unknown, unknown, string, boolean]>([
  ['the id of the fork', 'a.pdf', 'b.pdf', 'b', true],
  ['another name', 'a.pdf', 'b.txt', 'b', false],
  ['a number', 1, 1, 'b', true],
  ['the id in a retry', 'a.pdf', 'a.pdf', 'a', true],
])(
  'a fork or retry keeps a result only for the same item, apart from the workflow id: the item has %s',
  (_, before, after, id, isSame) => {
    const kept = { ...record(stepFor(before), completed(0)), keptMs: 0 };

    expect(findListChange(stepFor(after), record(stepFor(after), kept, id, 'a')) === undefined).toBe(isSame);
  },
);

it.each([
  ['failed', 'declined'],
  ['stuck', 'declined (item "x" at index 0)'],
] as const)('the error of an item that is %s names the item once', (kind, message) => {
  const entry = { kind, at: 0, atMs: 0, error: DECLINED };

  expect(record(stepFor('x'), entry).error).toEqual({ ...DECLINED, message, item: 'item "x" at index 0' });
});

it('the failure of the step that records the concurrency names no item', () => {
  expect(record(startOf(3), failed(0))).toEqual(failed(0));
});
