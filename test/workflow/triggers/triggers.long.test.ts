// Topic triggers through a long store outage.
import { hours, minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { add, cart } from './cart.js';

it('a topic trigger dead-letters invalid messages, and delivers valid messages in order after an hour-long store outage', async () => {
  await using test = await testWorkflow(cart);
  const restore = test.isolateStore();
  await add(test, '', 'no id');
  for (const item of ['tea', 'too long', 'milk']) await add(test, 'ann', item);
  await test.advanceBy(hours(1));
  restore();
  await test.advanceBy(minutes(5));
  expect(await test.result(cart, 'ann')).toEqual(['ann', 'tea', 'milk']);
  expect(await test.published('items-pulsework-workflow-cart-DLQ')).toMatchObject([
    { item: 'no id' },
    { item: 'too long' },
  ]);
});
