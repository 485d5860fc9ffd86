// A compacted subscription is acknowledged cumulatively, and never past an unsettled message.
import { expect, it } from 'vitest';
import type { MessageId } from '../../../../src/index.js';
import { CompactedCursor } from '../../../../src/handlers/state/compacted-cursor.js';

const id = (entryId: number): MessageId => ({
  topic: 't',
  ledgerId: 1,
  entryId,
  partition: -1,
  batchIndex: -1,
  batchSize: 0,
});

function cursorAfter(...received: number[]) {
  const broker = { acknowledged: [] as number[], isDown: false };
  const cursor = new CompactedCursor({
    async acknowledgeCumulative({ entryId }) {
      if (broker.isDown) throw new Error('down');
      broker.acknowledged.push(entryId);
    },
  });
  for (const entryId of received) cursor.onReceived(id(entryId));
  return { cursor, broker };
}

it('the cursor waits for the oldest unsettled message, also after a duplicate', async () => {
  const { cursor, broker } = cursorAfter(3, 7, 8, 20, 8);
  for (const entryId of [8, 3, 20, 7]) await cursor.acknowledge([id(entryId)]);

  expect(broker.acknowledged).toEqual([3, 20]);
});

it('a failed acknowledgement is sent again when it is retried', async () => {
  const { cursor, broker } = cursorAfter(3);
  broker.isDown = true;
  await expect(cursor.acknowledge([id(3)])).rejects.toThrow('down');
  broker.isDown = false;
  await cursor.acknowledge([id(3)]);

  expect(broker.acknowledged).toEqual([3]);
});

it('a message from a lost connection neither moves nor holds the cursor', async () => {
  const { cursor, broker } = cursorAfter(3, 7, 9);
  cursor.connectionLost('t');
  cursor.onReceived(id(7));
  await cursor.acknowledge([id(9)]);
  expect(broker.acknowledged).toEqual([]);
  await cursor.acknowledge([id(7)]);

  expect(broker.acknowledged).toEqual([7]);
});
