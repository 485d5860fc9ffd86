// The first cancellation of a run that has timed out takes effect, or is refused.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';
import { cancellations, onCancellation } from '../triggers/cancellable-booking.js';

const REFUSAL = /was not cancelled, because it has timed out.*"force"/;
const REFUNDED = ['charge', 'undo charge'];

/** The order times out after an hour. If it catches that, it ships an hour later. */
async function deploy({ catchesTimeout = true } = {}) {
  const shop = new Shop();
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.unknown(),
    timeoutMs: hours(1),
    idReuse: 'after-end',
    triggers: [onCancellation],
    async run(flow) {
      await shop.book(flow, 'charge');
      const approval = flow.signal('approved');
      await (catchesTimeout ? approval.catch(() => flow.sleep('last chance', hours(1))) : approval);
      await flow.step('ship', shop.call('ship'));
    },
  });
  const basket = workflow('basket', (flow) => flow.child('order', null, { id: 'A' }));
  const clerk = workflow('clerk', (flow: ExtendedFlow) => flow.handle('order', 'A').cancel());
  const fleet = await startFleet(running(order, basket, clerk), { workers: 1 });
  return {
    shop,
    fleet,
    api: await fleet.connectClient([order, basket, clerk]),
    startAndTimeOut: async (name = 'order') => {
      await fleet.workflows.start(name, { id: 'A', input: null });
      await fleet.advanceBy(minutes(61));
    },
    statusAfter: async (waitMs: number) => {
      await fleet.advanceBy(waitMs);
      return (await fleet.workflows.describe('order', 'A'))?.status;
    },
  };
}

describe('a run that has caught its timeout', () => {
  it('refuses cancel(), and takes it with force', async () => {
    const { shop, api, startAndTimeOut, statusAfter } = await deploy();
    await startAndTimeOut();
    const handle = api.handleOfRecord((await api.describe('order', 'A'))!);

    await expect(api.cancel('order', 'A')).rejects.toThrow(REFUSAL);
    await expect(handle.cancel()).rejects.toThrow(REFUSAL);
    expect(await statusAfter(seconds(5))).toBe('running');
    await api.cancel('order', 'A', { force: true });
    await api.cancel('order', 'A');

    expect([await statusAfter(seconds(5)), shop.effects]).toEqual(['cancelled', REFUNDED]);
  });

  it('dead-letters the message of a cancelOn trigger', async () => {
    const { fleet, startAndTimeOut, statusAfter } = await deploy();
    await startAndTimeOut();

    await fleet.publish(cancellations, { bookingId: 'A' });

    expect(await statusAfter(seconds(5))).toBe('running');
    expect(fleet.deadLetters(cancellations)).toHaveLength(1);
    expect(JSON.stringify(fleet.deadLetters(cancellations))).toMatch('was not cancelled, because it has timed out');
  });

  it('is cancelled by its parent', async () => {
    const { shop, api, startAndTimeOut, statusAfter } = await deploy();
    await startAndTimeOut('basket');

    await api.cancel('basket', 'A');

    expect([await statusAfter(seconds(5)), shop.effects]).toEqual(['cancelled', REFUNDED]);
  });

  it('is cancelled by the code of another workflow', async () => {
    const { shop, api, startAndTimeOut, statusAfter } = await deploy();
    await startAndTimeOut();

    await api.start('clerk', { id: 'B', input: null });

    expect([await statusAfter(seconds(5)), shop.effects]).toEqual(['cancelled', REFUNDED]);
  });

  it('is cancelled by a start that replaces it', async () => {
    const { shop, api, startAndTimeOut, statusAfter } = await deploy();
    await startAndTimeOut();

    await api.start('order', { id: 'A', input: null, ifRunning: 'replace' });

    expect([await statusAfter(seconds(5)), shop.effects]).toEqual(['running', [...REFUNDED, 'charge']]);
  });

  it('is cancelled by a schedule that replaces it', async () => {
    const { shop, fleet } = await deploy();
    await fleet.workflows.schedules.set('order', 'often', { everyMs: minutes(90), input: null, overlap: 'replace' });

    await fleet.advanceBy(minutes(181));

    expect(shop.effects).toEqual([...REFUNDED, 'charge']);
  });

  it('is cancelled by a call that was stored after the deadline, but before a worker applied the timeout', async () => {
    const { shop, fleet, api, statusAfter } = await deploy();
    await api.start('order', { id: 'A', input: null });
    await fleet.advanceBy(seconds(5));
    await fleet.scale(0);
    await fleet.advanceBy(minutes(61));

    await api.cancel('order', 'A');
    await fleet.scale(1);

    expect([await statusAfter(hours(2)), shop.effects]).toEqual(['cancelled', REFUNDED]);
  });
});

it('a run that is rolling back after its timeout accepts a cancellation', async () => {
  const { shop, api, startAndTimeOut, statusAfter } = await deploy({ catchesTimeout: false });
  shop.silent.add('undo charge');
  await startAndTimeOut();
  expect(await statusAfter(0)).toBe('running');

  await api.cancel('order', 'A');

  shop.silent.clear();
  expect([await statusAfter(minutes(10)), shop.effects]).toEqual(['cancelled', REFUNDED]);
});

it('a run that is rolling back only a scope after its timeout refuses a cancellation', async () => {
  const shop = new Shop();
  shop.silent.add('undo charge');
  const run = (flow: ExtendedFlow) =>
    flow.scope('payment', () => shop.book(flow, 'charge').then(() => flow.signal('approved')));
  const { handle, statusAfter } = await startOrder(workflow('order', run, { timeoutMs: hours(1) }));
  expect(await statusAfter(minutes(61))).toBe('running');
  expect(shop.effects).toEqual(REFUNDED);

  await expect(handle().cancel()).rejects.toThrow(REFUSAL);
});
