// The advice on encryption keys in docs/guides/production/personal-data.md.
import { aesGcmCodec, days, hours, idempotent, memoryIdempotencyStore, minutes, poison, success } from 'pulsework';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { ORDERS, billing, orders, placeOrders, receipts, results, startOrders, withLetters } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const [k1, k2] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'));
const ADDRESS = 'ann@example.com';

it.each([
  { name: 'is unreadable if no step returned it', stepReturnsAddress: false, isReadable: false },
  { name: 'is readable if a step returned it', stepReturnsAddress: true, isReadable: true },
])("after a customer's key is destroyed, their address $name", async ({ stepReturnsAddress, isReadable }) => {
  const cipher = aesGcmCodec({ keys: { k1 }, encryptWith: 'k1' });
  const sealed = Buffer.from(cipher.encode(Buffer.from(ADDRESS))).toString('hex');
  const mailed: string[] = [];
  function mail(field: string) {
    mailed.push(Buffer.from(cipher.decode(Buffer.from(field, 'hex'))).toString());
    return mailed.at(-1);
  }
  const greet = defineWorkflow({
    name: 'greet',
    version: 1,
    input: z.string(),
    triggers: [startOn(receipts, { id: () => 'customer-42' })],
    run: (flow, field) => flow.step('mail', () => (stepReturnsAddress ? mail(field) : void mail(field))),
  });
  const store = memoryIdempotencyStore();
  const charge = billing(
    ({ key, payload }) => (mail(payload), key === 's-1' ? success(receipts.message(payload)) : poison('no card')),
    { idempotent: idempotent(orders, { key: ({ key }) => key!, scope: 'orders', store, ttlMs: days(7) }) },
  );
  const fleet = await startFleet({ ...charge, ...running(greet) });
  for (const key of ['s-1', 's-2']) await fleet.publish(orders, sealed, { key });
  await fleet.advanceBy(minutes(1));

  const copies = JSON.stringify([
    [orders, receipts].map((each) => fleet.published(each).map(({ payload }) => payload)),
    fleet.deadLetters(orders).map(({ payload, reason }) => [payload, reason]),
    await fleet.workflows.handle(greet, 'customer-42').history(),
    fleet.logs,
  ]);
  expect(mailed).toEqual([ADDRESS, ADDRESS, ADDRESS]);
  expect(copies).toContain(sealed);
  expect(copies.includes(ADDRESS)).toBe(isReadable);
});

it('an order finishes after its key was missing for over a day, with a redrive of its payment', async () => {
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.string(),
    triggers: [signalOn(orders, { signal: 'paid', id: ({ payload }) => payload })],
    run: (flow) => flow.sleep('pack', hours(1)).then(() => flow.signal('paid')),
  });
  const release = (keys: Record<string, string | undefined>, encryptWith: string) => ({
    ...running(order),
    workflowCodec: aesGcmCodec({ keys, encryptWith }),
  });
  const placed = ORDERS.slice(0, 1);
  const fleet = await startFleet(release({ k1 }, 'k1'), { workers: 1 });
  await startOrders(fleet, 'order', placed);
  await fleet.deploy(release({ k2 }, 'k2'));
  await placeOrders(fleet, placed);
  await fleet.advanceBy(hours(25));

  await fleet.deploy(release({ k1, k2 }, 'k2'));
  await withLetters(fleet, (letters) => letters.redrive());

  expect(await results(fleet, 'order', placed)).toEqual(placed);
});
