// A singleton that takes longer to create than a message waits for it, in real time.
import 'reflect-metadata';
import { expect, it, vi } from 'vitest';
import { orders, billingWithBank, startAndSetReference } from './inversify-billing.js';

it('health reports a slow singleton, and its messages run once it exists', async () => {
  let finishConnecting = () => {};
  const connect = vi.fn(() => new Promise<void>((resolve) => (finishConnecting = resolve)));
  const application = billingWithBank(connect);
  const runtime = await startAndSetReference(application);
  await runtime.publisher(orders).publish('A');
  await expect.poll(() => runtime.health()[0]?.dependenciesDown).toEqual(['a singleton of Billing']);
  finishConnecting();

  await expect.poll(() => application.calls).toHaveLength(1);
  expect(connect).toHaveBeenCalledOnce();
});
