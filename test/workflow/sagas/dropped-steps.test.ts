// A stop drops a held step without a journal entry. That step no longer waits for an operator.
import { hours, minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { stuckStepsOf } from '../../../src/workflow/storage/runs/stuck-commands.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

const HOLDS = { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold', compensate: 'unnecessary' } as const;

async function start(body: (flow: ExtendedFlow, shop: Shop) => Promise<unknown>) {
  const shop = new Shop();
  shop.silent.add('mail').add('text').add('ship');
  const order = await startOrder(workflow('order', (flow) => body(flow, shop)));
  const stuckNames = async () => stuckStepsOf(await order.handle().history()).map(({ stepName }) => stepName);
  return { shop, stuckNames, ...order };
}

function mailWithDeadline(flow: ExtendedFlow, shop: Shop): Promise<unknown> {
  const mail = () => flow.step('mail', shop.call('mail'), HOLDS);
  return flow.scope('notify', mail, { timeoutMs: minutes(1) }).catch(() => undefined);
}

it('a step that a cancellation has dropped cannot be marked beside a failed compensation', async () => {
  const { shop, fleet, handle, statusAfter, stuckNames } = await start(async (flow, each) => {
    await each.book(flow, 'charge');
    await flow.step('mail', each.call('mail'), HOLDS);
  });
  expect(await stuckNames()).toEqual(['mail']);
  shop.declining.add('undo charge');

  await handle().cancel();

  expect(await statusAfter(minutes(1))).toBe('stuck');
  expect(await stuckNames()).toEqual(['charge']);
  await expect(fleet.workflows.markFailed('order', 'A', 'mail')).rejects.toThrow('has no stuck step "mail"');
});

it("the log advises 'impossible' for a dropped shipment, which then stays held through a cancellation", async () => {
  async function cancelHeldShipment(options: { readonly compensate?: 'impossible' }) {
    const { shop, fleet, handle, statusAfter } = await start(async (flow, each) => {
      await each.book(flow, 'charge');
      await flow.step('ship', each.call('ship'), { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold', ...options });
    });
    await handle().cancel();
    await statusAfter(minutes(1));
    const warnings = fleet.logs.filter(({ message }) => message.includes('does not undo a step'));
    return { shop, handle, statusAfter, warnings };
  }
  const { warnings } = await cancelHeldShipment({});
  expect(warnings).toMatchObject([{ message: expect.stringContaining("compensate: 'impossible'") }]);

  const advised = await cancelHeldShipment({ compensate: 'impossible' });
  advised.shop.silent.clear();
  await advised.handle().resume();

  expect(await advised.statusAfter(minutes(1))).toBe('completed');
  expect(advised.shop.effects).toEqual(['charge', 'ship']);
  expect(advised.warnings).toEqual([]);
});

it("a step that a scope's deadline has dropped is not listed beside a later held step", async () => {
  const { statusAfter, stuckNames } = await start(async (flow, shop) => {
    await mailWithDeadline(flow, shop);
    await flow.step('text', shop.call('text'), HOLDS);
  });

  expect(await statusAfter(minutes(2))).toBe('stuck');
  expect(await stuckNames()).toEqual(['text']);
});

it('a run that has gone on without its held step needs no resume', async () => {
  const { handle, statusAfter } = await start(async (flow, shop) => {
    await mailWithDeadline(flow, shop);
    await flow.sleep('cool-off', hours(1));
  });

  expect(await statusAfter(minutes(2))).toBe('running');
  await expect(handle().resume()).rejects.toThrow('is running, and needs no resume');
});

it.for([3, 150])('all of %i held steps are listed, although a record names only its first 100 waits', async (count) => {
  const names = Array.from({ length: count }, (_, index) => `mail ${index}`);
  const { statusAfter, stuckNames } = await start((flow, shop) =>
    flow.all(names.map((name) => flow.step(name, shop.call('mail'), HOLDS))),
  );

  expect(await statusAfter(minutes(10))).toBe('stuck');
  expect((await stuckNames()).toSorted()).toEqual(names.toSorted());
});

it('the held items of a map are listed', async () => {
  const { statusAfter, stuckNames } = await start((flow, shop) =>
    flow.map('mail', ['a', 'b'], (_item, step) => shop.call('mail')(step), { ...HOLDS, concurrency: 2 }),
  );

  expect(await statusAfter(minutes(10))).toBe('stuck');
  expect(await stuckNames()).toHaveLength(2);
});
