// What becomes of the remote requests and updates around a stopped run, as in docs/guides/workflows/sagas.md.
import { defineHandler, minutes, seconds, success, topic, type Delivery } from 'pulsework';
import { defineWorkflow, remoteStep, stepResult, workflowEvents, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

describe('an order whose payment service is down', () => {
  const charges = topic<string>('charges');
  const refunds = topic('refunds');

  async function shop({ listsTopic = true, firstTimeoutMs = minutes(3), reruns = false, holds = false } = {}) {
    const charged = new Set<unknown>();
    const refunded = [] as unknown[];
    const audited = [] as string[];
    const order = (timeoutMs: number) =>
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.null(),
        idReuse: 'after-end',
        run: (flow: ExtendedFlow) =>
          flow.step(
            'charge',
            { topic: charges, input: flow.id },
            {
              timeoutMs,
              onCancel: reruns ? 'rerun' : 'stop',
              ...(!holds && { onExhausted: 'fail' }),
              redelivery: { maxDeliveries: 5 },
              compensate: { topic: refunds, input: (key) => key },
            },
          ),
      });
    const fleet = await startFleet(running(order(firstTimeoutMs)));
    const service = await fleet.startService(() => ({
      handlers: [
        defineHandler({
          name: 'payments',
          subscription: 'payments',
          source: charges,
          ...(listsTopic && { publishes: [workflowEvents('order')] }),
          handle(delivery: Delivery<string>) {
            const key = remoteStep(delivery)?.idempotencyKey;
            charged.add(key);
            return stepResult(delivery, key);
          },
        }),
        defineHandler({
          name: 'refunds',
          subscription: 'payments',
          source: refunds,
          publishes: [workflowEvents('order')],
          handle: (delivery) => (refunded.push(delivery.payload), stepResult(delivery, null)),
        }),
        defineHandler({
          name: 'audit',
          subscription: 'audit',
          source: charges,
          handle: ({ payload }) => (audited.push(payload), success()),
        }),
      ],
    }));
    const start = (id: string) => fleet.workflows.start('order', { id, input: null });
    return { fleet, service, order, start, charged, refunded, audited };
  }

  it.each([
    [1, 2, 1],
    [4, 5, 1],
    [1, 5, 0],
    [1, 17, 0],
    [4, 17, 0],
    [1, 20, 0],
  ])('is cancelled at minute %i, and keeps no charge if the service returns at minute %i', async (at, back, count) => {
    const { fleet, service, start, charged, refunded } = await shop();
    await service.stop();
    const order = await start('a');
    await fleet.advanceBy(minutes(at));
    await order.cancel();
    await fleet.advanceBy(minutes(back - at));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect([(await order.describe())?.status, charged.size, refunded]).toEqual(['cancelled', count, [...charged]]);
  });

  it.each(['cancelled', 'failed'])('ends %s and refunded after a deploy has shortened its timeout', async (status) => {
    const { fleet, service, order, start, charged, refunded } = await shop({ firstTimeoutMs: minutes(20) });
    await service.stop();
    await start('a');
    await fleet.advanceBy(seconds(1));
    if (status === 'cancelled') await fleet.workflows.cancel('order', 'a');
    await fleet.deploy(running(order(seconds(10))));
    // The new timeout applies from the next activation.
    await fleet.workflows.signal('order', 'a', 'wake');
    await fleet.advanceBy(minutes(15));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    const state = await fleet.workflows.describe('order', 'a');
    expect([state?.status, charged.size, refunded]).toEqual([status, 1, [...charged]]);
  });

  it('is held after a deploy has shortened its timeout, and completes at the late reply', async () => {
    const { fleet, service, order, start, charged, refunded } = await shop({
      firstTimeoutMs: minutes(20),
      holds: true,
    });
    await service.stop();
    await start('a');
    await fleet.advanceBy(seconds(1));
    await fleet.deploy(running(order(seconds(10))));
    await fleet.workflows.signal('order', 'a', 'wake');
    await fleet.advanceBy(minutes(15));
    expect([(await fleet.workflows.describe('order', 'a'))?.status, charged.size]).toEqual(['stuck', 0]);
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect([(await fleet.workflows.describe('order', 'a'))?.status, charged.size, refunded]).toEqual([
      'completed',
      1,
      [],
    ]);
  });

  it('says why its cancellation waits, and until when', async () => {
    const { fleet, service, start } = await shop();
    await service.stop();
    const order = await start('a');
    await fleet.advanceBy(seconds(1));
    await order.cancel();
    await fleet.advanceBy(minutes(4));

    expect(fleet.logs.filter(({ message }) => message.includes('waits for a late reply'))).toMatchObject([
      { fields: { step: 'step "charge"', untilMs: (await order.describe())?.waits[0]?.untilMs } },
    ]);
  });

  it.each([
    ['terminated', 1],
    ['completed', 0],
  ])('is terminated, ends %s and reports a charge only if no run keeps it', async (status, reports) => {
    const { fleet, service, start, charged } = await shop();
    await service.stop();
    const order = await start('a');
    await fleet.advanceBy(seconds(1));
    await order.terminate();
    if (status === 'completed') await fleet.workflows.retry('order', 'a');
    await fleet.advanceBy(minutes(1));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    const warnings = fleet.logs.filter(({ message }) => message.includes('ignores a late result'));
    expect([(await order.describe())?.status, charged.size, warnings.length]).toEqual([status, 1, reports]);
  });

  it.each(['running', 'ended'])('is replaced, and reports a late charge when the new run is %s', async (state) => {
    const { fleet, service, start, charged } = await shop({ listsTopic: false });
    await service.stop();
    await start('a');
    await fleet.advanceBy(seconds(1));
    const next = await fleet.workflows.start('order', { id: 'a', input: null, ifRunning: 'replace' });
    await fleet.advanceBy(minutes(7));
    if (state === 'ended') await next.terminate();
    await service.restart();
    await fleet.advanceBy(seconds(10));

    const fieldsOf = (text: string) =>
      fleet.logs.filter(({ message }) => message.includes(text)).map(({ fields }) => fields);
    expect(fieldsOf('received no reply')).toMatchObject([{ id: 'a', idempotencyKey: [...charged][0] }]);
    expect(fieldsOf('succeeded after its run was replaced')).toMatchObject([{ id: 'a', at: 0 }]);
  });

  it.each([true, false])('refunds a late charge if the step reruns (expiry observed: %s)', async (listsTopic) => {
    const { fleet, service, start, charged, refunded } = await shop({ listsTopic, reruns: true, holds: true });
    await service.stop();
    const order = await start('a');
    await fleet.advanceBy(seconds(1));
    await order.cancel();
    await fleet.advanceBy(minutes(8));
    await service.restart();
    await fleet.advanceBy(seconds(10));

    expect([(await order.describe())?.status, charged.size, refunded]).toEqual(['cancelled', 1, [...charged]]);
  });

  it('is skipped after its expiry by a handler without "publishes" that has replied before', async () => {
    const { fleet, service, start, charged, audited } = await shop({ listsTopic: false, holds: true });
    await start('a');
    await fleet.advanceBy(seconds(1));
    const subscriptions = ['payments', 'audit'].map((name) => service.runtime.subscription(name, 'charges'));
    for (const subscription of subscriptions) subscription.pause();
    const late = await start('b');
    await fleet.advanceBy(minutes(20));
    for (const subscription of subscriptions) subscription.resume();
    await fleet.advanceBy(minutes(1));

    expect([(await late.describe())?.status, charged.size, audited.join('')]).toEqual(['stuck', 1, 'abbbbb']);
  });
});

describe('an update after cancel() and start()', () => {
  type Cleanup = 'compensation' | 'sleep' | 'condition';

  async function restart(cleanup: Cleanup, ms: number) {
    const fleet = await startFleet((process) =>
      running(
        defineWorkflow({
          name: 'cart',
          version: 1,
          input: z.string(),
          idReuse: 'after-end',
          updates: { add: { input: z.string() } },
          async run(flow: ExtendedFlow, owner) {
            const items: unknown[] = [];
            flow.onUpdate('add', (item) => `${owner}: ${items.push(item)}`);
            await flow.step('hold', () => 1, { compensate: () => process.sleep(cleanup === 'compensation' ? ms : 0) });
            try {
              await flow.condition('full', () => items.length > 5);
            } finally {
              if (cleanup === 'sleep') await flow.sleep('clean up', ms);
              if (cleanup === 'condition') await flow.condition('released', () => items.includes('release'));
            }
          },
        }),
      ),
    );
    const old = await fleet.workflows.start('cart', { id: 'a', input: 'old' });
    await fleet.advanceBy(seconds(1));
    await old.update('add', 'first', { updateId: 'first' });
    await old.cancel();
    const next = await fleet.workflows.start('cart', { id: 'a', input: 'new' });
    return { fleet, old, next, byId: fleet.workflows.handle('cart', 'a') };
  }

  describe.each(['byId', 'next'] as const)('through the handle %s', (route) => {
    it.each<[Cleanup, number]>([
      ['compensation', 0],
      ['compensation', seconds(20)],
      ['sleep', seconds(20)],
    ])('reaches the new run after a %s of %i ms', async (cleanup, ms) => {
      const handles = await restart(cleanup, ms);

      expect(await handles[route].update('add', 'book')).toBe('new: 1');
    });
  });

  it('stays with the cancelled run if it comes through its handle, or repeats an answered update', async () => {
    const { old, byId } = await restart('sleep', seconds(20));

    expect(await old.update('add', 'book')).toBe('old: 2');
    expect(await byId.update('add', 'first', { updateId: 'first' })).toBe('old: 1');
  });

  it('reaches cleanup code that waits for a condition, unless it is for the new run', async () => {
    const { byId, next } = await restart('condition', 0);

    await expect(next.update('add', 'release', { timeoutMs: seconds(5) })).rejects.toThrow('it was not sent');
    expect(await byId.update('add', 'release')).toBe('old: 2');
    expect(await next.update('add', 'book')).toBe('new: 1');
  });
});
