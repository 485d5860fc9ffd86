// Which copies of an event share a stored id, and which journals record those ids.
import { expect, it } from 'vitest';
import { createFormatVersionEntry } from '../../../../../src/core/formats/workflow-journal.js';
import type { WorkflowEvent } from '../../../../../src/ports/workflow/workflow-store.js';
import { recordsEventIds, storedIdOfCopy } from '../../../../../src/workflow/storage/events/event-ids.js';

const REPLY = { run: 1, at: 0, attempt: 1 };
const RESULT: WorkflowEvent = { kind: 'step-done', eventId: 'done', payload: REPLY };

it.each([
  { name: 'result', payload: REPLY, ids: 2 },
  { name: 'receipt', payload: { ...REPLY, hasBegun: true }, ids: 1 },
  { name: 'expiry', payload: { ...REPLY, isExpired: true }, ids: 1 },
])("two published copies of a remote step's $name have $ids stored ids", ({ payload, ids }) => {
  const storedIds = [1, 2].map((publishedMs) => storedIdOfCopy('done', { ...RESULT, payload, publishedMs }));

  expect(new Set(storedIds).size).toBe(ids);
});

it.each([
  { storedId: 'workflow/order/done', copyId: '/step-done/workflow/order/done/5' },
  { storedId: '/step-done/abandoned/order', copyId: '/step-done/abandoned/order/5' },
])('a copy of the result $storedId has an id that every release forgets first', ({ storedId, copyId }) => {
  expect(storedIdOfCopy(storedId, { ...RESULT, publishedMs: 5 })).toBe(copyId);
});

it('the published copies of a signal share its id', () => {
  expect(storedIdOfCopy('pay/1', { kind: 'signal', name: 'pay', eventId: '1', publishedMs: 5 })).toBe('pay/1');
});

it('a result that was not published keeps the id under which earlier releases store it', () => {
  expect(storedIdOfCopy('done', RESULT)).toBe('done');
});

it.each([
  { name: 'is empty', formats: [], records: true },
  { name: 'began in format 4', formats: [4], records: true },
  { name: 'began in format 3', formats: [3, 4], records: false },
])('a journal that $name records event ids: $records', ({ formats, records }) => {
  expect(recordsEventIds(formats.map((format) => createFormatVersionEntry(format, 0)))).toBe(records);
});
