import { expect, it } from 'vitest';
import { defineHandler, minutes, success } from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

it.each([{}, { retryTopic: 'retries' }])(
  'health names a pattern until a topic matches it, with %j',
  async (options) => {
    const world = new World();
    const source = { pattern: /orders-[a-z]+/ };
    const handler = defineHandler({ name: 'h', source, subscription: 's', ...options, handle: () => success() });
    const runtime = await world.start({ handlers: [handler] });
    expect(runtime.health()).toMatchObject([
      { state: 'running', reason: expect.stringMatching(/^no topic matches the pattern .*orders-\[a-z\]\+/) },
    ]);

    await world.publish('orders-eu', 1);
    await world.clock.advanceBy(minutes(2));

    expect(runtime.health()).toMatchObject([{ state: 'running', reason: undefined }]);
  },
);
