// The recipes of docs/guides/start/connecting.md on three workers. test/transports/broker-failures.pulsar.test.ts covers tokens and TLS.
import { consoleLogger, minutes, poison, retryAfter, seconds, systemClock } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { ORDERS, billing, collectInto, distinct, orders, receipts, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

describe.each([
  ['a namespace', (env: string) => ({ namespace: `acme/${env}` }), (env: string) => `persistent://acme/${env}/orders`],
  [
    'a suffix',
    (env: string) => ({ topics: (name: string) => `${name}-${env}` }),
    (env: string) => `persistent://public/default/orders-${env}`,
  ],
])('two environments on one broker, each with %s', (_, namingOf, ordersOf) => {
  it('keep their retries, dead letters and redrives apart through a deploy', async () => {
    const charged: Record<string, string[]> = { staging: [], prod: [] };
    const release = (env: string, isFixed: boolean) => ({
      ...namingOf(env),
      ...billing(
        (delivery) => {
          if (delivery.attempt === 1) return retryAfter(seconds(5));
          return isFixed ? collectInto(charged[env]!)(delivery) : poison('a bug');
        },
        { retryTopic: true },
      ),
    });
    const fleet = await startFleet(release('staging', false));
    const prod = await fleet.startService(release('prod', false));
    for (const id of ORDERS) await fleet.run(fleet.worker(1).runtime.publisher(orders).publish(id));
    await fleet.run(prod.runtime.publisher(orders).publish('real order'));
    await fleet.advanceBy(minutes(1));
    await fleet.deploy(release('staging', true));
    await prod.restart(release('prod', true));
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(1));
    expect([charged['staging']!.toSorted(), charged['prod']]).toEqual([ORDERS, []]);
    expect(fleet.broker.hasTopic(ordersOf('prod'))).toBe(true);
    expect(fleet.broker.topics().filter((name) => !/staging|prod/.test(name))).toEqual([]);
  });

  it('name every topic of a workflow and of the status channel after the environment', async () => {
    const shipping = defineWorkflow({
      name: 'shipping',
      version: 1,
      input: z.string(),
      triggers: [startOn(orders, { id: ({ payload }) => payload })],
      run: (flow, id) => flow.sleep('pack', seconds(5)).then(() => flow.publish(receipts, id)),
    });
    const fleet = await startFleet({ ...namingOf('staging'), ...running(shipping), status: true });
    for (const id of ORDERS) await fleet.publish(orders, id);
    await fleet.restart();
    expect(distinct(fleet.published(receipts).map(({ payload }) => String(payload)))).toEqual(ORDERS);
    expect(fleet.broker.topics().filter((name) => !name.includes('staging'))).toEqual([]);
  });
});

it('workers with two brokers in their URL survive the failure of one, and then of both', async () => {
  const charged: string[] = [];
  // Two servers in front of the same topics stand for two brokers of a cluster.
  const cluster = closedAfterTest(new EmbeddedBroker({ clock: systemClock }));
  const first = await serveBroker(cluster);
  const second = await serveBroker(cluster);
  const servers = [first, second];
  onTestFinished(async () => {
    await Promise.all(servers.map((server) => server.close()));
  });
  const serviceUrl = `${first.serviceUrl},127.0.0.1:${second.port}`;
  const config = { ...billing(collectInto(charged)), logger: consoleLogger({ level: 'silent' }) };
  async function startWorker() {
    const transport = wire({ serviceUrl, reconnectMinMs: 10, reconnectMaxMs: 50, random: () => 0 });
    return closedAfterTest((await startApplication(config, transport)).runtime);
  }
  const workers = [await startWorker(), await startWorker()];
  const place = (placed: string[]) =>
    Promise.all(placed.map((id, index) => workers[index % workers.length]!.publisher(orders).publish(id)));
  const consumerCount = () => cluster.stats('orders').subscriptions.get('billing')?.consumers.length;
  await place(ORDERS.slice(0, 3));

  await first.close();
  workers.push(await startWorker());
  await place(ORDERS.slice(3, 6));
  await expect.poll(consumerCount).toBe(3);

  await second.close();
  const placedInOutage = place(ORDERS.slice(6));
  await expect.poll(consumerCount).toBe(0);
  servers.push(await serveBroker(cluster, { port: first.port }));
  await placedInOutage;
  await expect.poll(consumerCount).toBe(3);
  await expect.poll(() => distinct(charged)).toEqual(ORDERS);
});
