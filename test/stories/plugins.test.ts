// The recipes of docs/guides/plugins.md on three workers.
import { gunzipSync, gzipSync } from 'node:zlib';
import { minutes, retry, seconds, type Plugin } from 'pulsework';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { EVENTS } from './events.js';
import { ORDERS, billing, collectInto, orders, receipts, withLetters } from './shop.js';
import { running, startFleet } from './story.js';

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
  for (const [index, id] of ORDERS.entries())
    await fleet.run(
      fleet
        .worker((index % 3) + 1)
        .runtime.publisher(orders)
        .publish(id),
    );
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
