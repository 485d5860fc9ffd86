import assert from 'node:assert/strict';
import { test } from 'node:test';
import { minutes } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import config, { orders, shipping } from './functions.js';

test('a paid order is shipped, and an empty one is dead-lettered', async (t) => {
  const kit = await testRuntime(config);
  t.after(() => kit.close());

  await kit.publish(orders, { id: 'A-1', cents: 4200 });
  await kit.publish(orders, { id: 'A-2', cents: 0 });
  await kit.advanceBy(minutes(1));

  assert.equal(await kit.workflows.handle(shipping, 'A-1').result(), 'parcel-A-1');
  assert.equal(kit.deadLetters(orders)[0]?.reason, 'nothing to charge');
});
