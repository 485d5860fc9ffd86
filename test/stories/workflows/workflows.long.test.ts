// The recipes of docs/guides/workflows/workflows.md, workflow-patterns.md and child-workflows.md on three workers.
import { days, defineHandler, hours, minutes, poison, seconds, topic } from 'pulsework';
import {
  defineWorkflow,
  remoteStep,
  signalOn,
  startOn,
  stepFailure,
  stepResult,
  workflowEvents,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS, SHORT_EVENTS } from '../support/events.js';
import { ORDERS, billing, orders, results, startOrders, statuses } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const ORDER = { name: 'order', version: 1, input: z.string() };

it.each(EVENTS)('a saga refunds each charge once, after its child, through %s', async (_, event) => {
  const ledger = new Map<string, string>();
  const fleet = await startFleet(({ sleep }) => {
    const book = (entry: string, { idempotencyKey }: { idempotencyKey: string }) => {
      ledger.set(idempotencyKey, entry);
      return sleep(seconds(4));
    };
    const stock = defineWorkflow({
      ...ORDER,
      name: 'stock',
      run: (flow, id) => flow.step('reserve', (step) => book(`${id} reserve`, step)),
    });
    return running(
      stock,
      defineWorkflow({
        ...ORDER,
        async run(flow, id) {
          await flow.step('charge', (step) => book(`${id} charge`, step), {
            compensate: (_result, step) => book(`${id} refund`, step),
          });
          await flow.child(stock, id, { compensate: (_result, step) => book(`${id} release`, step) });
          await flow.step('ship', () => poison('unknown address'));
        },
      }),
    );
  });
  // The event finds an order in each stage.
  for (const id of ORDERS) {
    await fleet.workflows.start('order', { id, input: id });
    await fleet.advanceBy(seconds(2));
  }
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  for (const id of ORDERS) {
    expect([...ledger.values()].filter((entry) => entry.startsWith(id))).toEqual(
      ['charge', 'reserve', 'release', 'refund'].map((entry) => `${id} ${entry}`),
    );
  }
  expect(await statuses(fleet, 'order')).toEqual(['failed']);
});

it.each(EVENTS)('a digest that reuses its id sends each line once through %s', async (_, event) => {
  const sent = new Map<string, string[]>();
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...ORDER,
        name: 'digest',
        idReuse: 'after-end',
        triggers: [startOn(orders, { id: () => 'ann' }), signalOn(orders, { signal: 'add', id: () => 'ann' })],
        async run(flow) {
          const lines: string[] = [];
          flow.onSignal('add', (line) => void lines.push(String(line)));
          do {
            await flow.sleep('collect', seconds(4));
            const batch = lines.splice(0);
            await flow.step('send', ({ idempotencyKey }) =>
              sleep(seconds(2)).then(() => void sent.set(idempotencyKey, batch)),
            );
            await flow.handlersFinished();
          } while (lines.length > 0);
        },
      }),
    ),
  );
  for (const [index, id] of ORDERS.entries()) {
    fleet.clock.setTimer(seconds(index ** 2), () => void fleet.publish(orders, id, { key: 'ann' }));
  }
  await fleet.advanceBy(seconds(5));
  await event(fleet);
  await fleet.advanceBy(minutes(10));
  expect([...sent.values()].flat().sort()).toEqual(ORDERS);
});

it.each(EVENTS)('a hedged request returns the fast quote through %s', async (_, event) => {
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        ...ORDER,
        async run(flow) {
          const ask = (region: string, ms: number) =>
            flow.step(region, ({ signal }) => sleep(ms, signal).then(() => region));
          const winner = await flow.race({
            first: flow.scope('first', () => ask('eu', hours(1))),
            second: flow.scope('second', () => flow.sleep('hedge', seconds(2)).then(() => ask('us', seconds(1)))),
          });
          return winner.value;
        },
      }),
    ),
  );
  await startOrders(fleet, 'order');
  await event(fleet);
  expect(await results(fleet, 'order')).toEqual(ORDERS.map(() => 'us'));
});

it.each(EVENTS)('a detached child with a remote step is awaited after continueAsNew through %s', async (_, event) => {
  const keys = new Set<string | undefined>();
  const pay = defineWorkflow({
    ...ORDER,
    name: 'pay',
    run: (flow, input) => flow.step('charge', { topic: orders, input, result: z.string() }, { timeoutMs: minutes(30) }),
  });
  const order = defineWorkflow({
    ...ORDER,
    run: async (flow, id) =>
      flow.run === 1 ? flow.continueAsNew((await flow.startChild(pay, id)).id) : flow.handle(pay, id).result(),
  });
  const fleet = await startFleet(running(order, pay));
  await fleet.startService(({ sleep }) =>
    billing(
      async (delivery) => {
        await sleep(seconds(5));
        keys.add(remoteStep(delivery)?.idempotencyKey);
        return stepResult(delivery, delivery.payload);
      },
      { publishes: [workflowEvents('pay')] },
    ),
  );
  await startOrders(fleet, 'order');
  await event(fleet);
  expect(await results(fleet, 'order')).toEqual(ORDERS);
  expect(keys.size).toBe(ORDERS.length);
});

it('a stuck saga refunds once when it is resumed twice after the fix', async () => {
  const refunded: string[] = [];
  const release = (compensate: (id: string) => unknown) =>
    running(
      defineWorkflow({
        ...ORDER,
        async run(flow, id) {
          await flow.step('charge', () => id, { compensate });
          throw flow.failure('out of stock');
        },
      }),
    );
  const fleet = await startFleet(release(() => poison('wrong account')));
  await startOrders(fleet, 'order');
  await fleet.deploy(release((id) => refunded.push(id)));
  expect(await statuses(fleet, 'order')).toEqual(['stuck']);
  for (const id of ORDERS) {
    const answers = await Promise.allSettled(
      [1, 2].map((number) => fleet.worker(number).workflows.resume('order', id)),
    );
    expect(answers.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected']);
  }
  await fleet.advanceBy(minutes(1));
  expect([refunded.toSorted(), await statuses(fleet, 'order')]).toEqual([ORDERS, ['failed']]);
});

it.each(SHORT_EVENTS)('a decision that arrives during the reminder is kept through %s', async (_, event) => {
  const reminders = new Set<string>();
  const fleet = await startFleet(({ sleep }) =>
    running(
      defineWorkflow({
        name: 'approval',
        version: 1,
        input: z.string(),
        async run(flow) {
          const decision = flow.signal('decision');
          const { winner } = await flow.race({ decision, late: flow.sleep('remind', days(1)) });
          if (winner === 'late') {
            await flow.step('remind', () => sleep(seconds(40)).then(() => void reminders.add(flow.id)));
          }
          return decision;
        },
      }),
    ),
  );
  await startOrders(fleet, 'approval');
  await fleet.advanceBy(hours(23));
  for (const id of ORDERS.slice(0, 3)) await fleet.workflows.signal('approval', id, 'decision', id);
  await fleet.advanceBy(hours(1));
  for (const id of ORDERS.slice(3)) await fleet.workflows.signal('approval', id, 'decision', id);
  await event(fleet);
  expect([await results(fleet, 'approval'), [...reminders].sort()]).toEqual([ORDERS, ORDERS.slice(3)]);
});

it.each(SHORT_EVENTS)(
  'a cancelled order refunds its remote charge, and a declined one nothing, through %s',
  async (_, event) => {
    const ledger = new Map<string | undefined, string>();
    const refunds = topic<string>('refunds');
    const order = defineWorkflow({
      ...ORDER,
      async run(flow, input) {
        const compensate = { topic: refunds, input: (paymentId: string) => paymentId };
        await flow.step('charge', { topic: orders, input, result: z.string() }, { timeoutMs: minutes(30), compensate });
        await flow.signal('packed');
      },
    });
    const fleet = await startFleet(running(order));
    await fleet.startService(({ sleep }) => ({
      handlers: [orders, refunds].map((source) =>
        defineHandler({
          name: source.name,
          subscription: 'payments',
          source,
          publishes: [workflowEvents('order')],
          async handle(delivery) {
            await sleep(seconds(5));
            if (delivery.payload === 'declined') return stepFailure(delivery, 'card declined', { retry: false });
            ledger.set(remoteStep(delivery)?.idempotencyKey, `${source.name} ${delivery.payload}`);
            return stepResult(delivery, delivery.payload);
          },
        }),
      ),
    }));
    await startOrders(fleet, 'order', ['paid', 'declined']);
    await fleet.workflows.cancel('order', 'paid');
    await event(fleet);
    await fleet.advanceBy(minutes(10));
    expect([...ledger.values()]).toEqual(['orders paid', 'refunds paid']);
    expect(await statuses(fleet, 'order')).toEqual(['cancelled', 'failed']);
  },
);

it.each(EVENTS)('the deadline of a scope cancels its child and escalates the order, through %s', async (_, event) => {
  const done: string[] = [];
  const review = defineWorkflow({
    ...ORDER,
    name: 'review',
    async run(flow) {
      await flow.step('assign', () => null, { compensate: () => done.push('unassign') });
      await flow.signal('verdict');
    },
  });
  const order = defineWorkflow({
    ...ORDER,
    async run(flow, id) {
      const options = { timeoutMs: seconds(3), graceMs: minutes(1) };
      const code = await flow
        .scope('review', () => flow.child(review, id), options)
        .catch((error: unknown) => (error as { code: string }).code);
      await flow.step('escalate', () => done.push('escalate'));
      return code;
    },
  });
  const fleet = await startFleet(running(order, review));
  await startOrders(fleet, 'order', ['a']);
  await event(fleet);
  expect(await results(fleet, 'order', ['a'])).toEqual(['WORKFLOW_TIMED_OUT']);
  await fleet.advanceBy(minutes(2));
  expect([done.toSorted(), await statuses(fleet, 'review')]).toEqual([['escalate', 'unassign'], ['cancelled']]);
});
