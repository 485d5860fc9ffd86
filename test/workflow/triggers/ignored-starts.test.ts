// A start message that would be dropped, or would run a second time after a purge, becomes a dead letter.
import { days, hours, minutes, poison, seconds, topic } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, startOn, type IdReusePolicy } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const Booking = z.object({ id: z.string(), card: z.string() });
const bookings = topic('bookings', { payload: Booking });

async function startShop(idReuse?: IdReusePolicy) {
  const charged: string[] = [];
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const releaseOn = (subscription: string) => {
    const booking = defineWorkflow({
      name: 'booking',
      version: 1,
      input: Booking,
      idReuse,
      triggers: [startOn(bookings, { id: ({ payload }) => payload.id, subscription })],
      async run(flow, { id, card }) {
        if (card === 'slow') await flow.sleep('wait', hours(1));
        await flow.step('charge', () => (card === 'declined' ? poison('declined') : void charged.push(id)));
      },
    });
    return { workflows: { store, definitions: [booking], retentionMs: days(1) } };
  };
  const fleet = await testFleet(releaseOn('first'), { workers: 2, workflowStore: store });
  onTestFinished(() => fleet.close());
  return {
    fleet,
    store,
    charged,
    reasons: () => fleet.deadLetters(bookings).map(({ reason }) => reason),
    book: async (id: string, card: string, messageId = `${id} by ${card}`) => {
      await fleet.publish(bookings, { id, card }, { key: id, properties: { 'pulsework-message-id': messageId } });
      await fleet.advanceBy(seconds(1));
    },
    readTopicAgain: async () => {
      await fleet.deploy(releaseOn('second'));
      await fleet.advanceBy(minutes(1));
    },
    redrive: async () => {
      await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
      await fleet.advanceBy(minutes(1));
    },
  };
}

describe('a second start message', () => {
  it('is a dead letter after a failure, and runs after a deletion and a redrive', async () => {
    const { fleet, book, reasons, redrive, charged } = await startShop();
    await book('A', 'declined');
    await book('A', 'good');
    expect(reasons()).toEqual([expect.stringContaining('has ended as failed, so this message started no run')]);

    await fleet.workflows.delete('booking', 'A');
    await redrive();

    expect(charged).toEqual(['A']);
  });

  it('is acknowledged if it repeats the message of a run that has failed again after a retry', async () => {
    const { fleet, book, reasons } = await startShop();
    await book('A', 'declined');
    await fleet.workflows.retry('booking', 'A');
    await fleet.advanceBy(seconds(1));

    await book('A', 'declined');

    expect(reasons()).toEqual([]);
  });

  it.each(['cancel', 'terminate'] as const)('is a dead letter after %s()', async (stop) => {
    const { fleet, book, reasons } = await startShop();
    await book('A', 'slow');
    await fleet.workflows[stop]('booking', 'A');
    await fleet.advanceBy(seconds(1));
    await book('A', 'good');

    expect(reasons()).toHaveLength(1);
  });

  it.each([
    { name: 'finds a completed run', cards: ['good', 'other'], idReuse: undefined },
    { name: 'finds an unfinished run', cards: ['slow', 'other'], idReuse: undefined },
    { name: 'repeats the message of a failed run', cards: ['declined', 'declined'], idReuse: undefined },
    { name: 'repeats it under id reuse', cards: ['declined', 'declined'], idReuse: 'after-failure' },
    { name: 'may reuse the id', cards: ['declined', 'good'], idReuse: 'after-failure' },
  ] as const)('is acknowledged if it $name', async ({ cards, idReuse }) => {
    const { book, reasons } = await startShop(idReuse);
    for (const card of cards) await book('A', card);

    expect(reasons()).toEqual([]);
  });
});

it.each([
  { name: 'a recent message does not read the purge record', ageMinutes: 55, reads: 0 },
  { name: 'an old message reads the purge record', ageMinutes: 65, reads: 1 },
])('$name', async ({ ageMinutes, reads }) => {
  const { fleet, store, book, charged } = await startShop();
  await fleet.scale(0);
  await book('A', 'good');
  await fleet.advanceBy(minutes(ageMinutes));
  const get = vi.spyOn(store, 'get');

  await fleet.scale(1);
  await fleet.advanceBy(minutes(1));

  expect(charged).toEqual(['A']);
  expect(get.mock.calls.filter(([key]) => key.name.startsWith('pulsework/purged/'))).toHaveLength(reads);
});

describe('after a purge', () => {
  it.each([undefined, 'after-end'] as const)(
    'a message whose run is gone is a dead letter until it is redriven, with idReuse %s',
    async (idReuse) => {
      const { fleet, book, readTopicAgain, reasons, redrive, charged } = await startShop(idReuse);
      await book('old', 'good');
      await fleet.advanceBy(hours(20));
      await book('kept', 'good');
      await fleet.advanceBy(hours(6));
      await readTopicAgain();
      expect(charged).toEqual(['old', 'kept']);
      expect(reasons()).toEqual([expect.stringContaining('may have run already')]);

      await redrive();

      expect(charged).toEqual(['old', 'kept', 'old']);
    },
  );

  it('an older message whose run is kept is acknowledged', async () => {
    const { fleet, book, readTopicAgain, reasons } = await startShop();
    await book('kept', 'slow');
    await fleet.workflows.pause('booking', 'kept');
    await book('purged', 'good');
    await fleet.advanceBy(hours(26));
    await readTopicAgain();

    expect(reasons()).toEqual([expect.stringContaining('purged" may have run already')]);
  });

  it('a delayed message starts its run, although it was published before the purged one', async () => {
    const { fleet, book, reasons, charged } = await startShop();
    await fleet.publish(bookings, { id: 'delayed', card: 'good' }, { key: 'delayed', deliverAfterMs: hours(26) });
    await book('purged', 'good');
    await fleet.advanceBy(hours(25.5));
    await fleet.scale(0);
    await fleet.advanceBy(hours(3));
    await fleet.scale(1);
    await fleet.advanceBy(minutes(1));

    expect([charged, reasons()]).toEqual([['purged', 'delayed'], []]);
  });
});
