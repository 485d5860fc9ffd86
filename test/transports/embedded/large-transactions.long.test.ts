// Transactions with more acknowledgements than a function call can have arguments.
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

it('a transaction adds 150,000 acknowledgements to an earlier one', async () => {
  const transport = closedAfterTest(embedded({ clock: new FakeClock() }));
  const subscription = await transport.subscribe({
    topics: ['persistent://public/default/t'],
    subscription: 's',
    type: 'exclusive',
    initialPosition: 'earliest',
    prefetch: 1,
    consumerName: 'c',
  });
  const ids = [];
  while (ids.length <= 150_000) ids.push(await transport.broker.publish('t', { payload: null, properties: {} }));
  const transaction = await transport.newTransaction();
  await subscription.acknowledge(ids.slice(0, 1), { transaction });

  await expect(subscription.acknowledge(ids.slice(1), { transaction })).resolves.toBeUndefined();
});
