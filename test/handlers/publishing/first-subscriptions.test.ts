// A process that publishes before the workers of its config have started.
import { TransportError, consoleLogger, defineHandler, success, topic, type HandlerOptions } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/system/system-clock.js';

const orders = topic<string>('orders');
const payments = topic<string>('payments');

async function startApi() {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const transport = embedded({ broker });
  const outbox = memoryOutbox();
  const on = (subscription: string, source = orders, options: HandlerOptions = {}) =>
    defineHandler({ name: subscription, source, subscription, handle: () => success(), ...options });
  const handlers = [
    on('billing'),
    on('shipping'),
    on('ledger', payments),
    on('cache', orders, { type: 'broadcast' }),
    on('alerts', orders, { initialPosition: 'latest' }),
  ];
  const logger = consoleLogger({ level: 'silent' });
  const { runtime } = await startApplication({ handlers, only: [], outbox, logger }, transport);
  onTestFinished(async () => {
    await runtime.close();
  });
  const backlogs = (name: string) =>
    Object.fromEntries([...broker.stats(name).subscriptions].map(([each, { backlog }]) => [each, backlog]));
  return { broker, transport, outbox, runtime, backlogs };
}

it("a publish first creates the subscriptions that want the topic's earlier messages, and no others", async () => {
  const { runtime, backlogs } = await startApi();
  expect(() => backlogs('orders')).toThrow('does not exist');

  await runtime.publisher(orders).publish('A-1');

  expect(backlogs('orders')).toEqual({ billing: 1, shipping: 1 });
  expect(() => backlogs('payments')).toThrow('does not exist');
});

it('so does the outbox relay', async () => {
  const { outbox, backlogs } = await startApi();

  const tx = outbox.begin();
  outbox.add(tx, payments.message('P-1'));
  tx.commit();

  await vi.waitFor(() => expect(backlogs('payments')).toEqual({ ledger: 1 }));
});

it('a subscription that an operator deletes stays deleted', async () => {
  const { broker, runtime, backlogs } = await startApi();
  await runtime.publisher(orders).publish('A-1');
  broker.deleteSubscription('orders', 'shipping');

  await runtime.publisher(topic<string>('orders', { producer: { batching: false } })).publish('A-2');

  expect(backlogs('orders')).toEqual({ billing: 2 });
});

it.each([
  { retriable: false, first: 'confirmed', expected: { shipping: 2 } },
  { retriable: true, first: 'failed', expected: { billing: 1, shipping: 1 } },
])('the publish is $first after an error with retriable: $retriable', async ({ retriable, first, expected }) => {
  const { transport, runtime, backlogs } = await startApi();
  vi.spyOn(transport, 'publisher').mockRejectedValueOnce(new TransportError('BROKER_ERROR', 'no', { retriable }));
  const publish = () =>
    runtime
      .publisher(orders)
      .publish('A')
      .then(
        () => 'confirmed',
        () => 'failed',
      );

  expect([await publish(), await publish(), backlogs('orders')]).toEqual([first, 'confirmed', expected]);
});

it.each(['exclusive-with-fencing', 'wait-for-exclusive'] as const)(
  'a producer with accessMode %s takes over from an exclusive one',
  async (accessMode) => {
    const { transport, runtime, backlogs } = await startApi();
    const earlier = await transport.publisher('orders', { accessMode });
    const opening = vi.spyOn(transport, 'publisher');

    const publishing = runtime.publisher(topic<string>('orders', { producer: { accessMode } })).publish('A-1');
    await vi.waitFor(() =>
      expect(opening).toHaveBeenCalledWith(expect.anything(), expect.objectContaining({ accessMode })),
    );
    await earlier.close();
    await publishing;

    expect(backlogs('orders')).toEqual({ billing: 1, shipping: 1 });
  },
);

it('a publish to a new topic creates the subscription of a pattern handler that runs in the same process', async () => {
  const transport = embedded({ broker: new EmbeddedBroker({ clock: systemClock }) });
  const source = { pattern: /orders-.+/ };
  const handlers = [defineHandler({ name: 'audit', source, subscription: 'audit', handle: () => success() })];
  const { runtime } = await startApplication({ handlers, logger: consoleLogger({ level: 'silent' }) }, transport);
  onTestFinished(async () => {
    await runtime.close();
  });
  const opening = vi.spyOn(transport, 'publisher');

  await runtime.publisher(topic<string>('orders-us')).publish('A-1');

  // The embedded broker finds a new topic at once, so its backlog would not show a missing subscription.
  expect(opening.mock.calls.map(([, request]) => request?.initialSubscription)).toEqual(['audit', undefined]);
});
