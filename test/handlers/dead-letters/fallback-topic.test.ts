// The topic that receives a dead letter which the dead letter topic rejects.
import { defineHandler, hours, poison } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

const PARKED = { fallbackTopic: 'parked' };

it.each([
  ['an object', PARKED],
  ['a function', () => PARKED],
])('the "topics" option renames a fallback topic from %s once', async (_, onDeadLetterRefused) => {
  const handler = defineHandler({
    name: 'h',
    source: 'orders',
    subscription: 's',
    deadLetterTopic: 'dead',
    onDeadLetterRefused,
    handle: () => poison('invalid'),
  });
  const kit = closedAfterTest(await testRuntime({ handlers: [handler], topics: (name) => `${name}-eu` }));
  kit.broker.createTopic('dead-eu');
  kit.broker.terminate('dead-eu');

  await kit.publish('orders', 1);
  await kit.advanceBy(hours(1));

  expect(kit.broker.topics().filter((name) => name.includes('parked'))).toEqual([
    'persistent://public/default/parked-eu',
  ]);
});
