// The recipes of docs/guides/outbox.md on three workers.
import { days, minutes, seconds } from 'pulsework';
import { memoryOutbox, type MemoryOutbox, type TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { EVENTS } from './events.js';
import { ORDERS, receipts } from './shop.js';
import { startFleet } from './story.js';

function commit(outbox: MemoryOutbox, payload: string, key = 'account-1') {
  const tx = outbox.begin();
  outbox.add(tx, receipts.message(payload, { key }));
  tx.commit();
}
const relayed = (fleet: TestFleet) => fleet.published(receipts).map(({ payload }) => payload);

it.each(EVENTS)('the messages of a key are published in commit order through %s', async (_, event) => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  for (const [index, id] of ORDERS.entries()) fleet.clock.setTimer(seconds(5 * index), () => commit(outbox, id));
  await fleet.advanceBy(seconds(6));
  await event(fleet);
  await fleet.advanceBy(minutes(2));
  expect([...new Set(relayed(fleet))]).toEqual(ORDERS);
});

it('another worker takes over within two seconds when the relay crashes after an idle day', async () => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  await fleet.advanceBy(days(1));
  fleet.workers.find(({ runtime }) => runtime.outboxHealth()?.role === 'leading')!.crash();
  commit(outbox, 'debit');
  await fleet.advanceBy(seconds(2));
  expect(relayed(fleet)).toEqual(['debit']);
});

it('a rejected message holds back only its key, also after a deploy, until it is dropped', async () => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  commit(outbox, 'x'.repeat(6_000_000));
  commit(outbox, 'same key');
  commit(outbox, 'other key', 'account-2');
  await fleet.restart();
  expect(relayed(fleet)).toEqual(['other key']);
  const { id } = (await outbox.refused())[0]!;
  expect([await outbox.skip(id), await outbox.skip(id)]).toEqual([true, false]);
  await fleet.advanceBy(seconds(2));
  expect(relayed(fleet)).toEqual(['other key', 'same key']);
});
