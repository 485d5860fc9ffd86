// Overlapping shutdowns and starts: two fatal outcomes, a handler that awaits its own drain, and a second Exclusive
// runtime.
import { beforeEach, describe, expect, it } from 'vitest';
import { defineHandler, fatal, seconds, success, topic } from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));

describe('returning fatal() to stop the worker', () => {
  it('from two handlers at once causes one shutdown and loses neither message', async () => {
    const handlers = ['a', 'b'].map((name) =>
      defineHandler({ name, source: topic('orders'), subscription: name, handle: () => fatal(`${name} is broken`) }),
    );
    const runtime = await world.start({ handlers });
    await world.publish('orders', 1);
    const closed = expect(runtime.closed).rejects.toMatchObject({ code: 'HANDLER_REQUESTED_STOP' });
    await world.clock.advanceBy(seconds(40));
    await closed;
    expect(runtime.state).toBe('failed');
    expect([world.backlog('orders', 'a'), world.backlog('orders', 'b')]).toEqual([1, 1]);
    expect(world.clock.pendingTimers).toEqual([]);
  });
});

describe('a handler', () => {
  it('that awaits its own runtime.drain() does not block the shutdown permanently', async () => {
    const ended: string[] = [];
    const runtime = await world.start({
      handlers: [
        defineHandler({
          name: 'h',
          source: topic('orders'),
          subscription: 's',
          handle: async () => {
            await runtime.drain({ deadlineMs: 1_000 });
            ended.push('handler');
            return success();
          },
        }),
      ],
    });
    await world.publish('orders', 1);
    await world.clock.advanceBy(seconds(60));
    expect(runtime.state).toBe('closed');
    expect(ended).toEqual(['handler']);
    expect(world.backlog('orders', 's')).toBe(1);
  });
});

describe('a second runtime', () => {
  it('fails with CONSUMER_BUSY on the same Exclusive subscription, and the first keeps running', async () => {
    const handlers = [
      defineHandler({
        name: 'h',
        source: topic('orders'),
        subscription: 's',
        type: 'exclusive',
        handle: () => success(),
      }),
    ];
    await world.start({ handlers });
    await expect(world.start({ handlers })).rejects.toMatchObject({
      code: 'START_FAILED',
      cause: { code: 'CONSUMER_BUSY' },
    });
    await world.publish('orders', 1);
    await world.clock.advanceBy(seconds(1));
    expect(world.backlog('orders', 's')).toBe(0);
  });
});
