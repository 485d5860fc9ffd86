// Tests the service with a fake carrier, virtual time and no external broker.
import { minutes, seconds } from 'pulsework';
import { testRuntime, type TestRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { AddressUnknown, RouteClosed, Notices, Shipping, orders, parcels, type Carrier } from './services.js';

/** Starts the service with the given carrier and collects the customer notifications. */
async function start(book: Carrier['book']): Promise<{ service: TestRuntime; told: readonly string[] }> {
  const told: string[] = [];
  const mailbox = { tell: async (text: string) => void told.push(text) };
  const parts = new Map<unknown, object>([
    [Shipping, new Shipping({ book })],
    [Notices, new Notices(mailbox)],
  ]);
  const resolve = (handlerClass: unknown): object => parts.get(handlerClass) ?? {};
  return { service: await testRuntime({ handlers: [Shipping, Notices], resolve }), told };
}

it('the service books a parcel and notifies the customer', async () => {
  const { service, told } = await start(async ({ id }) => `T-${id}`);
  await service.publish(orders, { id: 'A-1', address: 'Oslo' });
  await service.settled();

  expect(service.published(parcels)).toMatchObject([{ payload: { orderId: 'A-1', trackingNumber: 'T-A-1' } }]);
  expect(told).toEqual(['order A-1 is on its way: T-A-1']);
  await service.close();
});

it('the service retries a closed route only after the requested delay', async () => {
  let asked = 0;
  const { service } = await start(async () => {
    asked += 1;
    if (asked < 3) throw new RouteClosed(minutes(10));
    return 'T-2';
  });
  await service.publish(orders, { id: 'A-2', address: 'Bergen' });
  await service.advanceBy(minutes(20) - 1);

  expect(asked).toBe(2);
  await service.advanceBy(1);
  expect(service.outcomes().map(({ handler, attempt, outcome }) => [handler, attempt, outcome])).toEqual([
    ['Shipping.ship', 1, 'retry-after'],
    ['Shipping.ship', 2, 'retry-after'],
    ['Shipping.ship', 3, 'success'],
    ['Notices.tell', 1, 'success'],
  ]);
  await service.close();
});

it('the service dead-letters an order with an unknown address immediately', async () => {
  const { service } = await start(async ({ address }) => {
    throw new AddressUnknown(`unknown address ${address}`);
  });
  await service.publish(orders, { id: 'A-3', address: 'Atlantis' });
  await service.settled();

  expect(service.deadLetters(orders)).toMatchObject([
    { payload: { id: 'A-3' }, reason: 'unknown address Atlantis', cause: 'poison', attempts: 1 },
  ]);
  await service.close();
});

it('the service notifies each customer once despite broker faults', async () => {
  const { service, told } = await start(async ({ id }) => `T-${id}`);
  const faults = service.broker.inject({
    seed: 1,
    duplicate: { probability: 0.5, afterMs: [0, seconds(60)] },
    disconnect: 0.1,
    failPublish: 0.2,
    slowAcknowledge: 0.2,
  });
  for (let n = 1; n <= 50; n++) await service.publish(orders, { id: `B-${n}`, address: 'Oslo' });
  await service.advanceBy(minutes(30));

  expect(told.length).toBe(50);
  expect(new Set(told).size).toBe(50);
  expect(service.published(parcels).length).toBeGreaterThan(50);
  expect(faults.counts.duplicate).toBeGreaterThan(10);
  await service.close();
});
