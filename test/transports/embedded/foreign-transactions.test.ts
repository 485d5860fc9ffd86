// A transport rejects another broker's transaction, because the same id could name a different transaction.
import { embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { Runtime } from 'pulsework';

const SHARED = {
  subscription: 's',
  type: 'shared',
  initialPosition: 'earliest',
  prefetch: 10,
  consumerName: 'one',
} as const;
const message = { payload: new Uint8Array(1), properties: {} };

it('publish and acknowledge reject a transaction from another broker, even if a local one has the same id', async () => {
  const one = embedded();
  const two = embedded();
  const foreign = await one.newTransaction();
  const own = await two.newTransaction();
  expect(foreign.id).toEqual(own.id);
  const publisher = await two.publisher('orders');
  const orders = await two.subscribe({ topics: ['orders'], ...SHARED });
  await publisher.publish(message, publisher.nextSequenceId());
  const received = await orders.receive(AbortSignal.timeout(5_000));
  if (received === undefined) throw new Error('nothing came');

  const refused = { code: 'CONFIGURATION_INVALID', message: expect.stringContaining('to another broker') as string };
  const inForeign = { transaction: foreign };
  await expect(publisher.publish(message, publisher.nextSequenceId(), inForeign)).rejects.toMatchObject(refused);
  await expect(orders.acknowledge([received.id], inForeign)).rejects.toMatchObject(refused);

  await orders.acknowledge([received.id], { transaction: own });
  await own.commit();
  await foreign.commit();
  await Promise.all([one.close(), two.close()]);
});

it("transports on the same broker accept each other's transactions", async () => {
  const one = embedded();
  const two = embedded({ broker: one.broker });
  const transaction = await one.newTransaction();
  const publisher = await two.publisher('orders');

  await publisher.publish(message, publisher.nextSequenceId(), { transaction });
  await transaction.commit();
  expect(transaction.state).toBe('committed');
  await two.close();
  await one.close();
});

it('runtime.transaction rejects invalid arguments', async () => {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [] });

  await expect(runtime.transaction(undefined as never)).rejects.toThrow('"work" is missing');
  await expect(runtime.transaction(() => 1, null as never)).rejects.toThrow('"options" must be an object, got null');
  await runtime.drain();
});
