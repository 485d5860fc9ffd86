// The recipes of docs/guides/workflows/workflow-client.md on three workers.
import { minutes, poison, seconds, success } from 'pulsework';
import { Query, Signal, Update, Workflow, WorkflowsRef, defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS, SHORT_EVENTS } from '../support/events.js';
import { ORDERS, billing, placeOrders, results, startOrders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

@Workflow('cart', { version: 1, input: z.null() })
class Cart {
  items: string[] = [];
  isPaid = false;

  @Update({ input: z.string(), validate: (_, cart: Cart) => !cart.isPaid })
  async add(item: string, flow: ExtendedFlow) {
    await flow.sleep('check stock', seconds(5));
    return this.items.push(item);
  }

  @Query({ input: z.string() })
  has(item: string) {
    return this.items.includes(item);
  }

  @Signal()
  paid() {
    this.isPaid = true;
  }

  async run(flow: ExtendedFlow<Cart>) {
    await flow.condition('paid', () => this.isPaid);
    return this.items;
  }
}

it.each(EVENTS)('an update that the client repeats after %s adds its item once', async (_, event) => {
  const fleet = await startFleet(running(Cart));
  const cart = await (await fleet.connectClient([Cart])).start(Cart, { id: 'ann', input: null });
  await expect(cart.update('add', 'tea', { updateId: 'tea', timeoutMs: seconds(1) })).rejects.toMatchObject({
    code: 'CALL_TIMED_OUT',
  });
  await event(fleet);
  expect(await cart.update('add', 'tea', { updateId: 'tea' })).toBe(1);
  expect(await cart.query('has', 'tea')).toBe(true);
  await cart.signal('paid');
  expect(await cart.result()).toEqual(['tea']);
});

it('a query that arrives while no worker runs is answered by the first new worker', async () => {
  const fleet = await startFleet(running(Cart));
  const cart = await (await fleet.connectClient([Cart])).start(Cart, { id: 'ann', input: null });
  await cart.update('add', 'tea');
  await fleet.scale(0);
  const answer = cart.query('has', 'tea');
  await fleet.advanceBy(seconds(10));
  await fleet.scale(1);
  expect(await answer).toBe(true);
});

it('a retry and a fork after the fix ship without charging again, and a deleted id starts afresh', async () => {
  const charged: string[] = [];
  const release = (isFixed: boolean) =>
    running(
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.string(),
        async run(flow) {
          await flow.step('charge', () => charged.push(flow.id));
          if (isFixed) flow.setAttributes({ risk: 'high' });
          return flow.step('ship', () => (isFixed ? 'shipped' : poison('bug')));
        },
      }),
    );
  const fleet = await startFleet(release(false));
  await startOrders(fleet, 'order', ['a', 'b']);
  await fleet.deploy(release(true));
  await fleet.workflows.retry('order', 'a');
  await fleet.workflows.fork('order', 'b', { id: 'c' });
  expect([await results(fleet, 'order', ['a', 'c']), charged]).toEqual([
    ['shipped', 'shipped'],
    ['a', 'b'],
  ]);
  expect(await fleet.workflows.list({ attributes: { risk: 'high' } })).toMatchObject([{ id: 'a' }, { id: 'c' }]);
  await fleet.workflows.delete('order', 'b');
  await startOrders(fleet, 'order', ['b']);
  expect(charged).toEqual(['a', 'b', 'b']);
});

it('a deploy that adds a search attribute makes waiting workflows searchable once they continue', async () => {
  const release = (setsRisk: boolean) =>
    running(
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.string(),
        async run(flow, id) {
          await flow.step('score', () => id);
          if (setsRisk) flow.setAttributes({ risk: id < 'order-004' ? 'high' : 'low' });
          await flow.signal('paid');
          await flow.signal('delivered');
          return id;
        },
      }),
    );
  const fleet = await startFleet(release(false));
  await startOrders(fleet, 'order');
  await fleet.deploy(release(true));
  for (const id of ORDERS) await fleet.workflows.signal('order', id, 'paid', null);
  await fleet.deploy(release(false));
  for (const id of ORDERS) await fleet.workflows.signal('order', id, 'delivered', null);
  expect(await results(fleet, 'order')).toEqual(ORDERS);
  const risky = await fleet.workflows.list({ name: 'order', attributes: { risk: 'high' } });
  expect(risky.map(({ id }) => id).sort()).toEqual(ORDERS.slice(0, 3));
});

it.each(SHORT_EVENTS)('a handler that repeats signalWithStart after %s adds each line once', async (_, event) => {
  const sent: unknown[] = [];
  const digest = defineWorkflow({
    name: 'digest',
    version: 1,
    input: z.null(),
    idReuse: 'after-end',
    async run(flow) {
      const line = await flow.signal('add');
      await flow.step('send', () => sent.push(line));
    },
  });
  const fleet = await startFleet(({ sleep }) => {
    const workflows = new WorkflowsRef();
    const notify = billing(async ({ payload }) => {
      const request = { id: payload, input: null, signal: 'add', payload, eventId: payload };
      await (await workflows.get()).signalWithStart(digest, request);
      await sleep(seconds(5));
      return success();
    });
    return { ...running(digest), ...notify, references: [workflows] };
  });
  await placeOrders(fleet);
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  expect(sent.toSorted()).toEqual(ORDERS);
});
