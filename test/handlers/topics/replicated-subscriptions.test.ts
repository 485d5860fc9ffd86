// Which subscriptions the config's `replicateSubscriptionState` reaches.
import { defineHandler, success, type HandlerOptions, type SubscriptionSpec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { provisionCommands, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { planApplication } from '../../../src/tools/operations/application-plan.js';
import { buildSubscribeCommand } from '../../../src/pulsar/client/consumer/subscribe-command.js';
import { World } from '../../support/fixtures/runtime-world.js';

const handler = (source: string, options: HandlerOptions = {}) =>
  defineHandler({ name: source, source, subscription: 'billing', handle: () => success(), ...options });

const ship = defineWorkflow({
  name: 'ship',
  version: 1,
  input: z.unknown(),
  triggers: [startOn('parcels', { id: () => 'parcel', input: () => null })],
  run: async () => undefined,
});

const application = (): PulseworkConfig => ({
  handlers: [handler('orders', { retryTopic: true })],
  workflows: { store: memoryWorkflowStore(), definitions: [ship] },
});
const TOPICS = ['orders', 'orders-billing-RETRY', 'parcels', 'pulsework-workflow-ship'];

const replicatedTopicsOf = (specs: readonly SubscriptionSpec[]) =>
  specs
    .flatMap(({ topics, replicateSubscriptionState }) => (replicateSubscriptionState === true ? topics : []))
    .map((topic) => topic.split('/').at(-1)!)
    .toSorted();

it.each([
  ['with the option replicates every subscription that can be replicated', true, TOPICS],
  ['without the option replicates no subscription', undefined, []],
])('a worker %s', async (_, replicateSubscriptionState, topics) => {
  const world = new World();
  const transport = embedded({ broker: world.broker });
  const subscribe = vi.spyOn(transport, 'subscribe');
  const config = { ...application(), replicateSubscriptionState, logger: world.logger };
  const { runtime } = await startApplication(config, transport);
  await world.drain(runtime);

  expect(replicatedTopicsOf(subscribe.mock.calls.map(([spec]) => spec))).toEqual(topics);
});

it('provision creates the same subscriptions as replicated ones', async () => {
  const commands = await provisionCommands({ ...application(), replicateSubscriptionState: true });
  const replicated = commands.filter((line) => line.includes('--replicated'));

  expect(replicated.map((line) => line.split('/').at(-1)!).toSorted()).toEqual(TOPICS);
});

it.each([
  { name: 'a broadcast', given: handler('orders', { type: 'broadcast' }), topics: [] },
  { name: 'a scalable topic', given: handler('topic://public/default/orders'), topics: [] },
  { name: 'a non-persistent topic', given: handler('non-persistent://public/default/orders'), topics: [] },
  {
    name: 'a scalable retry topic',
    given: handler('orders', { retryTopic: 'topic://public/default/retries' }),
    topics: ['orders'],
  },
  {
    name: 'a handler that turns it off',
    given: handler('orders', { retryTopic: true, consumer: { replicateSubscriptionState: false } }),
    topics: [],
  },
  {
    name: 'nothing of a handler that leaves it undefined',
    given: handler('orders', { consumer: { replicateSubscriptionState: undefined } }),
    topics: ['orders'],
  },
])('the option leaves out $name', ({ given, topics }) => {
  const { plans } = planApplication({ handlers: [given], replicateSubscriptionState: true });

  expect(replicatedTopicsOf(plans.flatMap(({ spec, retry }) => (retry ? [spec, retry.spec] : spec)))).toEqual(topics);
});

it.each([
  ['persistent://public/default/orders-partition-0', true],
  ['segment://public/default/orders/0000-ffff-1', undefined],
])('a consumer of %s asks the broker for replication: %s', (topic, expected) => {
  const spec = {
    subscription: 'billing',
    type: 'shared',
    initialPosition: 'earliest',
    consumerName: 'worker',
  } as const;
  const consumer = { topic, consumerId: 1, consumerEpoch: 0 };
  const command = buildSubscribeCommand(
    { ...spec, topics: [topic], prefetch: 1, replicateSubscriptionState: true },
    consumer,
    { supportsAutoConsume: true },
  );

  expect(command.replicateSubscriptionState).toBe(expected);
});
