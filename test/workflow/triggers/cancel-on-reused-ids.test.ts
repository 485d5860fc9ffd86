// A `cancelOn` trigger reads a message long after it was published, when its id may belong to another run.
import { days, hours, minutes, seconds, topic } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore, startOn, type WorkflowDefinition } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { Bookings, cancellations, onCancellation } from './cancellable-booking.js';

const REUSABLE = { idReuse: 'after-end' };
const release = (...definitions: WorkflowDefinition[]) => ({
  workflows: { store: memoryWorkflowStore(), definitions },
});

async function started(definition: WorkflowDefinition) {
  const fleet = await testFleet(release(definition), { workers: 2 });
  onTestFinished(() => fleet.close());
  return {
    fleet,
    book: async () => {
      await fleet.workflows.start('booking', { id: 'a', input: null });
      await fleet.advanceBy(seconds(5));
    },
    cancel: async () => {
      await fleet.publish(cancellations, { bookingId: 'a' }, { key: 'a' });
      await fleet.advanceBy(seconds(5));
    },
  };
}

describe('a new trigger that finds an old cancellation on its topic', () => {
  async function addTrigger(options: object, ageMs: number, isBookedFirst: boolean) {
    const bookings = new Bookings();
    const old = bookings.define({ ...options, triggers: [] });
    const { fleet, book, cancel } = await started(old);
    await cancel();
    await fleet.advanceBy(ageMs);
    if (isBookedFirst) await book();
    await fleet.deploy(release(old, bookings.define({ ...options, version: 2 })));
    if (!isBookedFirst) await book();
    return { fleet, cancel, effects: () => bookings.effectsOf('a') };
  }

  it.each([
    { run: 'began an hour later', ageMs: hours(1), isBookedFirst: true },
    { run: 'begins two days later', ageMs: days(2), isBookedFirst: false },
  ])('spares the run of a reusable id that $run', async ({ ageMs, isBookedFirst }) => {
    const { fleet, cancel, effects } = await addTrigger(REUSABLE, ageMs, isBookedFirst);

    expect(effects()).toEqual(['charge']);
    expect(fleet.deadLetters(cancellations)).toHaveLength(1);
    expect(JSON.stringify(fleet.logs)).toContain('may be meant for an earlier run');

    await cancel();
    expect(effects()).toEqual(['charge', 'refund']);
  });

  it('cancels the only run that an id can have', async () => {
    const { effects } = await addTrigger({}, days(2), true);

    expect(effects()).toEqual(['charge', 'refund']);
  });
});

describe('a cancellation of a reusable id that waits while all workers are down', () => {
  it('cancels the run whose start has waited too', async () => {
    const orders = topic('orders', { payload: z.string() });
    const triggers = [startOn(orders, { id: ({ payload }) => payload }), onCancellation];
    const { fleet, cancel } = await started(new Bookings().define({ ...REUSABLE, triggers }));
    await fleet.scale(0);
    await fleet.publish(orders, 'a');
    await cancel();
    await fleet.advanceBy(hours(5));

    await fleet.scale(2);
    await fleet.advanceBy(minutes(1));

    expect(await fleet.workflows.describe('booking', 'a')).toMatchObject({ status: 'cancelled' });
  });

  it('cancels a run that began before it, even after two days', async () => {
    const bookings = new Bookings();
    const { fleet, book, cancel } = await started(bookings.define(REUSABLE));
    await book();
    await fleet.scale(0);
    await cancel();
    await fleet.advanceBy(days(2));

    await fleet.scale(2);
    await fleet.advanceBy(minutes(1));

    expect(bookings.effectsOf('a')).toEqual(['charge', 'refund']);
  });
});
