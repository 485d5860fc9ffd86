// Replays of a part of a range: the rest after an interruption, and one event type.
import { seconds, success, retryAfter, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { Messages, type ReplayOptions } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { billing, placeOrders } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

const replay = (fleet: TestFleet, options: Partial<ReplayOptions>) =>
  fleet.operate((config, transport) =>
    new Messages({ ...config, transport }).replay({ handler: 'charge', since: new Date(0), ...options }),
  );

it('a replay that continues from its positions sends each mail once, although mails finish out of order', async () => {
  const all = ids('mail', 120);
  const sent: string[] = [];
  let interrupt = new AbortController();
  let failing: string | undefined;
  const fleet = await startFleet(({ sleep }) =>
    billing(
      async ({ payload }) => {
        if (payload === failing) return retryAfter(seconds(60));
        await sleep(all.indexOf(payload) % 7);
        if (sent.push(payload) % 40 === 30) interrupt.abort();
        return success();
      },
      { concurrency: 4 },
    ),
  );
  await placeOrders(fleet, all);
  sent.length = 0;
  failing = all[3];

  let from: string | undefined;
  for (let part = 0; part < 2; part++) {
    interrupt = new AbortController();
    const { position, nextCommands, isComplete } = await replay(fleet, { from, signal: interrupt.signal });
    expect([isComplete, nextCommands]).toEqual([false, [expect.stringContaining(`--from ${position}`)]]);
    from = position;
  }
  failing = undefined;

  expect(await replay(fleet, { from, dryRun: true })).toMatchObject({ selected: all.length - sent.length });
  expect(await replay(fleet, { from })).toMatchObject({ isComplete: true, nextCommands: [] });
  expect(sent.toSorted()).toEqual(all);
});

it('a long replay reports positions as it goes, for a process that is killed', async () => {
  const fleet = await startFleet(({ sleep }) =>
    billing(() => sleep(seconds(4)).then(() => success()), { concurrency: 1 }),
  );
  await placeOrders(fleet, ids('mail', 5));
  await fleet.advanceBy(seconds(20));
  let from: string | undefined;

  await replay(fleet, { onProgress: ({ position }) => (from ??= position) });

  expect(await replay(fleet, { from, dryRun: true })).toMatchObject({ selected: 2 });
});

it.each(['when', 'whenProperty'])('a replay runs only the selected event type of routes with %s', async (by) => {
  const events = topic<{ type: string }>('events');
  const ran: string[] = [];
  @Handler({ subscription: 'loyalty', unmatched: 'skip' })
  class Loyalty {
    @Subscribe(events, { [by]: { type: ['paid', 'refunded'] } })
    count({ payload }: Delivery<{ type: string }>) {
      ran.push(payload.type);
      return success();
    }
  }
  const fleet = await startFleet({ handlers: [Loyalty] });
  for (const type of ['paid', 'refunded', 'shipped', 'refunded']) {
    await fleet.publish(events, { type }, { properties: { type } });
  }
  await fleet.advanceBy(seconds(1));
  ran.length = 0;
  const handler = 'Loyalty@events';

  for (const dryRun of [true, false]) {
    expect(await replay(fleet, { handler, types: ['refunded'], dryRun })).toMatchObject({
      selected: 2,
      isComplete: true,
    });
  }
  expect(ran).toEqual(['refunded', 'refunded']);
  await expect(replay(fleet, { handler, types: ['refund'] })).rejects.toThrow('its event types are "paid", "refunded"');
});
