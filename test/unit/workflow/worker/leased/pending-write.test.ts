// The order of entries and progress events when a met condition overtakes results that are not stored yet.
import { expect, it } from 'vitest';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { PendingWrite } from '../../../../../src/workflow/worker/leased/pending-write.js';

it('listeners get the overtaken results in the new order of the journal', () => {
  const write = new PendingWrite();
  const added = [
    ['command', 0],
    ['completed', 0],
    ['failed', 1],
    ['completed', 2],
  ] as const;
  const entries = added.map(([kind, at]) => ({ kind, at }) as JournalEntry);
  for (const entry of entries) write.add(entry, entry as never);

  write.moveToEnd(entries.slice(1, 3));

  const order = [0, 3, 1, 2].map((index) => entries[index]);
  expect([write.entries, write.progress]).toEqual([order, order]);
});
