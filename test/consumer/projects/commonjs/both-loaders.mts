// Mixes values and types that were loaded with `import` and with `require`.
import { strictEqual } from 'node:assert';
import { PulseworkError, defineHandler, memoryIdempotencyStore, success } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { orders } from './billing.js';
import * as required from './required.js';

strictEqual(required.PulseworkError, PulseworkError);
const kit = await testRuntime([
  defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'billing',
    idempotent: required.idempotent(orders, {
      key: ({ payload }) => payload,
      scope: 'orders',
      store: memoryIdempotencyStore(),
      ttlMs: 1,
    }),
    handle: ({ attempt }) => (attempt === 1 ? required.retry() : success()),
  }),
]);
await kit.publish(orders, 'A-1');
await kit.advanceBy(5_000);
console.log(...kit.outcomes().map(({ outcome }) => outcome));
await kit.close();
