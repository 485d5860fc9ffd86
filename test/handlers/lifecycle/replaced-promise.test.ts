// A library such as zone.js replaces the global Promise, but async functions keep returning native promises.
import { afterEach, expect, it, vi } from 'vitest';
import { defineHandler, minutes, success, topic } from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

afterEach(() => void vi.unstubAllGlobals());

it('with a replaced global Promise, a failed publish is retried and its key continues', async () => {
  vi.stubGlobal('Promise', class LibraryPromise extends Promise<unknown> {});
  const world = new World();
  const handler = defineHandler({
    name: 'h',
    source: 'in',
    subscription: 's',
    type: 'key-shared',
    ordering: 'key',
    handle: ({ payload }) => success(topic('out').message(payload)),
  });
  await world.start({ handlers: [handler] });
  world.broker.createSubscription('out', 'retention');
  world.broker.inject({ topics: ['out'], failPublish: { times: 1, stored: false } });
  for (const value of [1, 2, 3]) await world.publish('in', value, { key: 'k' });
  await world.clock.advanceBy(minutes(1));

  expect([(await world.read('out')).map(payloadOf), world.backlog('in', 's')]).toEqual([[1, 2, 3], 0]);
  await world.end();
});
