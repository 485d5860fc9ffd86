// A run that waits for `rateLimit` holds no transaction of `effects`.
import { expect, it, onTestFinished } from 'vitest';
import { days, defineHandler, effects, seconds, success, topic, type Delivery } from '../../../src/index.js';
import { rateLimit } from '../../../src/plugins.js';
import { memoryOutbox, testRuntime } from '../../../src/testing.js';

const orders = topic<string>('orders');
const mails = topic<string>('mails');

/** Both handlers share a limit of one run per second. Only `charge` has `effects`. */
async function startShop({ isAttached = false, databaseReadyMs = 0 } = {}) {
  const startedAt: Record<string, number> = {};
  const openedAt: number[] = [];
  const store = memoryOutbox().effects();
  const begin = store.begin.bind(store);
  store.begin = async (...args) => {
    if (elapsedMs() < databaseReadyMs) {
      await new Promise<void>((resolve) => kit.clock.setTimer(databaseReadyMs - elapsedMs(), resolve));
    }
    const answer = await begin(...args);
    if (answer.kind !== 'recorded' && answer.kind !== 'busy') openedAt.push(elapsedMs());
    return answer;
  };
  const handle = ({ payload }: Delivery<string>) => ((startedAt[payload] = elapsedMs()), success());
  const plugins = [rateLimit({ perSecond: 1 })];
  const common = { concurrency: 10, timeoutMs: 500, handle, ...(isAttached && { plugins }) };
  const inbox = effects(orders, { scope: 'orders', store, key: ({ payload }) => payload, ttlMs: days(1) });
  const kit = await testRuntime({
    plugins: isAttached ? [] : plugins,
    handlers: [
      defineHandler({ name: 'charge', source: orders, subscription: 'billing', effects: inbox, ...common }),
      defineHandler({ name: 'mail', source: mails, subscription: 'mail', ...common }),
    ],
  });
  onTestFinished(() => kit.close());
  const startMs = kit.clock.now();
  const elapsedMs = () => kit.clock.now() - startMs;
  return { kit, startedAt, openedAt };
}

it.each([false, true])('a transaction opens when its run may start (attached plugin: %s)', async (isAttached) => {
  const { kit, startedAt, openedAt } = await startShop({ isAttached });
  for (const id of 'ABCD') await kit.publish(orders, id);
  await kit.advanceBy(seconds(10));

  expect(startedAt).toEqual({ A: 0, B: 1_000, C: 2_000, D: 3_000 });
  expect(openedAt).toEqual([0, 1_000, 2_000, 3_000]);
});

it('a duplicate does not count towards the limit', async () => {
  const { kit, startedAt } = await startShop();
  for (const id of 'AAAAB') await kit.publish(orders, id);
  await kit.advanceBy(seconds(10));

  expect(startedAt).toEqual({ A: 0, B: 1_000 });
});

it('runs keep to the limit after a slow database answers them all at once', async () => {
  const { kit, startedAt, openedAt } = await startShop({ databaseReadyMs: 2_500 });
  for (const id of 'ABCDEF') await kit.publish(orders, id);
  await kit.advanceBy(seconds(20));

  expect(Object.values(startedAt)).toEqual([2_500, 3_500, 4_500, 5_500, 6_500, 7_500]);
  expect(openedAt.slice(-3)).toEqual([5_500, 6_500, 7_500]);
});

it('a slow database does not stop another handler that shares the limit', async () => {
  const { kit, startedAt } = await startShop({ databaseReadyMs: seconds(8) });
  await kit.publish(orders, 'order');
  await kit.publish(mails, 'mail');
  await kit.advanceBy(seconds(20));

  expect(startedAt['mail']).toBeLessThanOrEqual(1_000);
  expect(startedAt['order']).toBe(8_000);
});
