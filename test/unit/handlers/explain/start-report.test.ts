// The line per handler that a runtime logs at start.
import { describe, expect, it } from 'vitest';
import {
  defineHandler,
  exponentialBackoff,
  hours,
  minutes,
  success,
  topic,
  type HandlerOptions,
} from '../../../../src/index.js';
import { World } from '../../../support/fixtures/runtime-world.js';

describe('the start-up report', () => {
  it("describes each handler's retry delays", async () => {
    const world = new World();
    const backoff = exponentialBackoff({ minMs: minutes(4), maxMs: hours(1) });
    const redelivery = { maxDeliveries: 4, backoff };
    const handler = (name: string, options: Partial<HandlerOptions>) =>
      defineHandler({ ...options, name, source: topic(name), subscription: 's', handle: () => success() });
    await world.start({
      handlers: [
        handler('plain', { redelivery }),
        handler('letters', { redelivery, retryTopic: true }),
        handler('ordered', { redelivery, type: 'key-shared', ordering: 'key' }),
        handler('once', { redelivery: { maxDeliveries: 1 }, deadLetter: 'skip' }),
        handler('failing', { redelivery: { maxDeliveries: 2, backoff: () => NaN } }),
      ],
    });

    const lines = world.log.filter(({ message }) => message === 'handler started');
    expect(lines.map(({ level, fields }) => [level, fields['handler'], fields['waits']])).toEqual([
      [
        'info',
        'plain',
        'delayed nack (4 min to 8 min), delayed nack (consider "retryTopic" for a delay this long) (16 min)',
      ],
      ['info', 'letters', 'sent to the retry topic (4 min to 16 min)'],
      [
        'info',
        'ordered',
        'delayed nack if the broker supports ordered nacks, otherwise kept in memory (4 min to 16 min)',
      ],
      ['info', 'once', 'none: a message is delivered once'],
      [
        'info',
        'failing',
        'delayed nack (1 s); using the default because the policy failed: a backoff must return a delay of 0 ms or more, got NaN on redelivery 0',
      ],
    ]);
    expect(lines[3]?.fields).toMatchInlineSnapshot(`
      {
        "deferrals": "a deferred message waits in memory",
        "delayedDelivery": "broker",
        "givenUp": "the message is acknowledged and dropped without a dead letter",
        "handler": "once",
        "maxDeliveries": 1,
        "ordering": "none",
        "subscription": "s",
        "topics": [
          "persistent://public/default/once",
        ],
        "type": "shared",
        "waits": "none: a message is delivered once",
      }
    `);
    await world.end();
  });
});
