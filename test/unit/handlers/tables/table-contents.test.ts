// What one load of a table knows about its topic.
import { expect, it } from 'vitest';
import type { ReceivedMessage } from '../../../../src/index.js';
import { AppliedPositions } from '../../../../src/handlers/tables/applied-positions.js';
import { TableContents } from '../../../../src/handlers/tables/table-contents.js';

const idOf = (entryId: number, topic = 't') => ({
  topic,
  ledgerId: 1,
  entryId,
  partition: 0,
  batchIndex: -1,
  batchSize: 0,
});
const message = { id: idOf(0), publishTimeMs: 0, payload: new Uint8Array(50) } as ReceivedMessage;

it('a slower reader does not take back the position that a table has reached', () => {
  const positions = new AppliedPositions();
  positions.advance(idOf(5));
  positions.advance(idOf(2));

  expect([idOf(5), idOf(6), idOf(0, 'other')].map((id) => positions.includes(id))).toEqual([true, false, false]);
});

it('a key that was deleted during the first pass is not listed', () => {
  const contents = new TableContents('t');
  contents.set('kept', 1, message);
  contents.set('deleted', undefined, message);

  expect([...contents]).toEqual([['kept', 1]]);
});

it.each([
  [80, 30],
  [20, 0],
])('a 50 byte payload that a plugin restores to %i bytes adds %i to the restored size', (restoredLength, extra) => {
  const contents = new TableContents('t');
  contents.set('k', 1, message, restoredLength);

  expect(contents.restoredBytes - contents.bytes).toBe(extra);
});
