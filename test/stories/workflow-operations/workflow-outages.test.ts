// The outages of the incident guides on three workers: a timeout waits while its answer cannot arrive.
import { defineHandler, hours, minutes, seconds, success, topic, type Delivery } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow, signalOn, stepResult, workflowEvents, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

const outcomesOf = async (fleet: TestFleet) =>
  (await fleet.workflows.list()).map(({ result, status }) => result ?? status);

describe('an order that waits for a payment from a trigger', () => {
  const payments = topic<string>('payments');
  const ORDERS = ids('order', 15);
  const awaitPayment = async (flow: ExtendedFlow) =>
    (await flow.signal('paid', { timeoutMs: minutes(5) })) === undefined ? 'unpaid' : 'paid';
  const triggerOf = (fleet: TestFleet) =>
    fleet.worker(2).runtime.subscription('pulsework-workflow-checkout', 'payments');

  async function placeOrders(run: (flow: ExtendedFlow) => Promise<string> = awaitPayment) {
    const triggers = [signalOn(payments, { signal: 'paid', id: ({ payload }) => payload })];
    const fleet = await startFleet(
      running(defineWorkflow({ name: 'checkout', version: 1, input: z.null(), triggers, run })),
    );
    for (const id of ORDERS) await fleet.workflows.start('checkout', { id, input: null });
    await fleet.advanceBy(seconds(10));
    return fleet;
  }

  it.each(['a database outage', 'a pause on one worker'])(
    'is paid after %s, and an unpaid one times out',
    async (event) => {
      const fleet = await placeOrders();
      if (event !== 'a database outage') triggerOf(fleet).pause();
      const end = event === 'a database outage' ? fleet.isolateDatabase() : () => triggerOf(fleet).resume();
      for (const id of ORDERS.slice(1)) {
        await fleet.publish(payments, id, { key: id });
        await fleet.advanceBy(seconds(7));
      }
      await fleet.advanceBy(minutes(6));
      end();
      await fleet.advanceBy(minutes(3));

      expect(await outcomesOf(fleet)).toEqual(ORDERS.map((_id, index) => (index === 0 ? 'unpaid' : 'paid')));
    },
  );

  it('reports a hold, which also delays the deadline of a scope', async () => {
    const fleet = await placeOrders((flow) =>
      flow.scope('pay', () => awaitPayment(flow), { timeoutMs: minutes(7) }).catch(() => 'deadline'),
    );
    triggerOf(fleet).pause();
    await fleet.advanceBy(minutes(7));

    expect(await outcomesOf(fleet)).toEqual(ORDERS.map(() => 'running'));
    expect(fleet.logs.find(({ message }) => message.includes('timeouts are held'))?.fields).toMatchObject({
      reason: 'paused',
    });
    triggerOf(fleet).resume();
    await fleet.advanceBy(minutes(1));
    expect(await outcomesOf(fleet)).toEqual(ORDERS.map(() => 'unpaid'));
  });

  it('shows a long hold as a stall until the trigger resumes', async () => {
    const fleet = await placeOrders();
    const stalls = () => JSON.stringify(fleet.workers.map(({ runtime }) => runtime.stalls()));
    triggerOf(fleet).pause();
    await fleet.advanceBy(minutes(15));
    expect(stalls()).toContain('workflows are held by a trigger: paused');
    triggerOf(fleet).resume();
    await fleet.advanceBy(minutes(5));

    expect(stalls()).not.toContain('are held');
  });

  it('times out although a paused worker has crashed and delayed messages keep arriving', async () => {
    const fleet = await placeOrders();
    for (let second = 280; second < 320; second++) {
      await fleet.publish(payments, 'other', { deliverAfterMs: seconds(second) });
    }
    triggerOf(fleet).pause();
    await fleet.advanceBy(seconds(5));
    fleet.worker(2).crash();
    await fleet.advanceBy(minutes(5));

    expect(await outcomesOf(fleet)).toEqual(ORDERS.map(() => 'unpaid'));
  });
});

describe('a remote step', () => {
  const charges = topic<string>('charges');
  const once = { timeoutMs: minutes(5), redelivery: { maxDeliveries: 1 } };
  const order = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
    running(defineWorkflow({ name: 'order', version: 1, input: z.null(), run }));

  async function shop(options: Parameters<ExtendedFlow['step']>[2], repliesTo = ['order']) {
    const charged: string[] = [];
    const audited: string[] = [];
    const fleet = await startFleet(order((flow) => flow.step('charge', { topic: charges, input: flow.id }, options)));
    const service = await fleet.startService((process: FleetProcess) => ({
      handlers: [
        defineHandler({
          name: 'payments',
          subscription: 'payments',
          source: charges,
          publishes: repliesTo.map(workflowEvents),
          async handle(delivery: Delivery<string>) {
            await process.sleep(minutes(2));
            charged.push(delivery.payload);
            return stepResult(delivery, 'charged');
          },
        }),
        defineHandler({
          name: 'audit',
          subscription: 'audit',
          source: charges,
          publishes: [],
          handle({ payload }) {
            audited.push(payload);
            return success();
          },
        }),
      ],
    }));
    const start = () => fleet.workflows.start('order', { id: 'a', input: null });
    return { fleet, service, charged, audited, start };
  }

  it.each([4, 10])('gets its whole timeout after a broker outage of %i minutes', async (length) => {
    const { fleet, charged, start } = await shop(once);
    const reconnect = fleet.isolateBroker();
    await start();
    await fleet.advanceBy(minutes(length));
    reconnect();
    await fleet.advanceBy(minutes(10));

    expect([await outcomesOf(fleet), charged]).toEqual([['charged'], ['a']]);
  });

  it.each([
    // Three of the four requests have expired. The service executes the fourth, and one renewal.
    [2, 'charged', 2],
    [7, 'failed', 0],
  ])('whose service is down for %i hours ends as %s', async (length, outcome, calls) => {
    const { fleet, service, charged, audited, start } = await shop({ timeoutMs: minutes(30) });
    await service.stop();
    await start();
    await fleet.advanceBy(hours(length) - minutes(10));
    await service.restart();
    await fleet.advanceBy(minutes(30));

    expect([await outcomesOf(fleet), charged.length]).toEqual([[outcome], calls]);
    expect(audited).toHaveLength(length === 2 ? 5 : 10);
  });

  it('sends an expired request again if an outage has kept the step open', async () => {
    const { fleet, service, charged, start } = await shop(once);
    await service.stop();
    await start();
    await fleet.advanceBy(seconds(10));
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(minutes(10));
    await service.restart();
    reconnect();
    await fleet.advanceBy(minutes(10));

    expect([await outcomesOf(fleet), charged]).toEqual([['charged'], ['a']]);
  });

  it('completes with a warning if the handler still lists the former name of the workflow', async () => {
    const { fleet, charged, start } = await shop(once, ['purchase']);
    await start();
    await fleet.advanceBy(minutes(10));

    expect([await outcomesOf(fleet), charged]).toEqual([['charged'], ['a']]);
    expect(fleet.logs.filter(({ message }) => message.includes('does not list'))).toHaveLength(1);
  });

  it('is not repeated by a handler that may not reply to it', async () => {
    const { fleet, charged, start } = await shop({ timeoutMs: minutes(30), redelivery: { maxDeliveries: 2 } }, []);
    await start();
    await fleet.advanceBy(hours(2));

    expect([await outcomesOf(fleet), charged]).toEqual([['failed'], ['a']]);
  });
});
