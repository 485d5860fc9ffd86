// The recipes of docs/guides/integrations/plugins.md on three workers.
import { gunzipSync, gzipSync } from 'node:zlib';
import { defineHandler, minutes, retry, seconds, success, type Plugin } from 'pulsework';
import { rateLimit } from 'pulsework/plugins';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS, HANDLER_EVENTS } from '../support/events.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders, receipts, withLetters } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

it('change payloads: readers that get the plugin first lose nothing, also through a retry topic and a redrive', async () => {
  const unzip: Plugin = {
    name: 'gzip',
    onReceive: ({ message: { payload, properties } }) =>
      payload !== null && properties['encoding'] === 'gzip' ? gunzipSync(payload) : undefined,
  };
  const gzip: Plugin = {
    ...unzip,
    aroundPublish({ message, ...request }, next) {
      const properties = { ...message.properties, encoding: 'gzip' };
      return next({ ...request, message: { ...message, properties, payload: gzipSync(message.payload!) } });
    },
  };
  const options = { retryTopic: true, redelivery: { maxDeliveries: 2 } };
  const failing = billing(() => retry('bug'), options);
  const fleet = await startFleet({ ...failing, plugins: [unzip] });
  await fleet.deploy({ ...failing, plugins: [gzip] }, { workers: 2 });
  for (const [index, id] of ORDERS.entries()) {
    await fleet.run(
      fleet
        .worker((index % 3) + 1)
        .runtime.publisher(orders)
        .publish(id),
    );
  }
  await fleet.advanceBy(minutes(1));
  const read: string[] = [];
  await fleet.deploy({ ...billing(collectInto(read), options), plugins: [gzip] });
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(minutes(1));
  expect(read.toSorted()).toEqual(ORDERS);
});

it.each(EVENTS)('the tenant reaches a child workflow, its message and the status hook through %s', async (_, event) => {
  const ended: string[] = [];
  const tenants: Plugin = {
    name: 'tenants',
    onCreate: ({ parentProperties }) => ({ tenant: parentProperties?.['tenant'] }),
    onWorkflowStatus: ({ workflow, attributes }) => void ended.push(`${workflow.name} ${attributes['tenant']}`),
  };
  const mail = defineWorkflow({
    name: 'mail',
    version: 1,
    input: z.string(),
    run: (flow, id) => flow.publish(receipts, id),
  });
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: ({ payload }) => payload })],
    run: (flow, id) => flow.sleep('wait', seconds(5)).then(() => flow.child(mail, id)),
  });
  const fleet = await startFleet({ ...running(order, mail), plugins: [tenants] });
  await fleet.publish(orders, 'a', { properties: { tenant: 'acme' } });
  await fleet.advanceBy(seconds(1));
  await event(fleet);
  await fleet.advanceBy(minutes(5));
  expect(fleet.published(receipts)).toMatchObject([{ properties: { tenant: 'acme' } }]);
  expect(ended).toEqual(['mail acme', 'order acme']);
});

it.each(HANDLER_EVENTS)('a rate limit uses no attempt and keeps its pace through %s', async (_, event) => {
  const charged: string[] = [];
  const timesByProcess: number[][] = [];
  const fleet = await startFleet(({ clock }) => {
    const times: number[] = [];
    timesByProcess.push(times);
    const charge = billing(
      ({ payload }) => {
        times.push(clock.now());
        charged.push(payload);
        return success();
      },
      { timeoutMs: seconds(2), redelivery: { maxDeliveries: 1 } },
    );
    return { ...charge, plugins: [rateLimit({ perSecond: 1, burst: 1, handlers: ['charge'] })] };
  });
  await placeOrders(fleet, ids('order', 60));
  await event(fleet);
  await fleet.advanceBy(minutes(3));
  expect([distinct(charged), fleet.deadLetters(orders)]).toEqual([ids('order', 60), []]);
  const gaps = timesByProcess.flatMap((times) => times.slice(1).map((atMs, index) => atMs - times[index]!));
  expect(Math.min(...gaps)).toBeGreaterThanOrEqual(seconds(1));
});

it('a plugin that a rollout attaches to two handlers starts and closes once in each worker', async () => {
  const calls: string[] = [];
  const release = (isAttached: boolean) => () => {
    const audit: Plugin = {
      name: 'audit',
      onStart: () => void calls.push('start'),
      onSettled: ({ handler }) => void calls.push(handler),
      onClose: () => void calls.push('close'),
    };
    return {
      handlers: ['charge', 'ship', 'archive'].map((name) => {
        const plugins = isAttached && name !== 'archive' ? [audit] : [];
        return defineHandler({ name, subscription: name, source: orders, plugins, handle: () => success() });
      }),
    };
  };
  const before = release(false);
  const fleet = await startFleet(before);
  await fleet.deploy(release(true));
  await placeOrders(fleet, ['a']);
  await fleet.deploy(before);
  await placeOrders(fleet, ['b']);
  expect(calls.toSorted().join(' ')).toBe('charge close close close ship start start start');
});
