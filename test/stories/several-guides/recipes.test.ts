// The recipes for 429 answers, limits across workers, priority, request and reply, and KEDA, on three workers.
import { EventEmitter, once } from 'node:events';
import {
  defineHandler,
  dependencyDown,
  hours,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { rateLimit } from 'pulsework/plugins';
import { expect, it } from 'vitest';
import { textOf } from '../../architecture/source-files.js';
import { ORDERS, billing, collectInto, distinct, orders, placeOrders } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

const BACKLOG = ids('order', 300);

async function runThroughBan(onBan: Outcome) {
  const crm = { isBanned: true, rejectedCalls: 0, synced: [] as string[] };
  const fleet = await startFleet(
    billing((delivery) => {
      if (!crm.isBanned) return collectInto(crm.synced)(delivery);
      crm.rejectedCalls += 1;
      return onBan;
    }),
  );
  await placeOrders(fleet, BACKLOG);
  await fleet.advanceBy(seconds(28));
  crm.isBanned = false;
  await fleet.advanceBy(minutes(2));
  return crm;
}

it('dependencyDown stops the calls during a 429 ban, while retryAfter calls once for each message', async () => {
  const paused = await runThroughBan(dependencyDown('crm', { retryAfterMs: seconds(30) }));
  expect(paused.rejectedCalls).toBeLessThanOrEqual(3 * 16);
  expect(paused.synced.toSorted()).toEqual(BACKLOG);
  expect((await runThroughBan(retryAfter(seconds(30)))).rejectedCalls).toBe(BACKLOG.length);
});

it('a Failover handler keeps one rate limit for three workers, also after the active one crashes', async () => {
  const calls: { id: string; worker: string }[] = [];
  const fleet = await startFleet(({ name }) =>
    billing(
      ({ payload }) => {
        calls.push({ id: payload, worker: name });
        return success();
      },
      { type: 'failover', concurrency: 4, plugins: [rateLimit({ perSecond: 10 })] },
    ),
  );
  await placeOrders(fleet, BACKLOG);
  await fleet.advanceBy(seconds(9));
  expect(calls.length).toBeLessThanOrEqual(10 * 10 + 1);
  fleet.worker(calls[0]!.worker).crash();
  await fleet.advanceBy(seconds(10));
  expect(calls.length).toBeLessThanOrEqual(20 * 10 + 2);
  await fleet.advanceBy(minutes(1));
  expect(distinct(calls.map(({ id }) => id))).toEqual(BACKLOG);
});

it('an urgent message overtakes a bulk backlog, which still finishes after a rolling restart', async () => {
  const urgent = topic<string>('mails-urgent');
  const bulk = topic<string>('mails-bulk');
  const sent: string[] = [];
  const fleet = await startFleet(({ sleep }) => {
    @Handler({ subscription: 'mailer' })
    class Mailer {
      @Subscribe(urgent, { concurrency: 8 })
      @Subscribe(bulk, { concurrency: 2 })
      async send(delivery: Delivery<string>) {
        await sleep(seconds(1));
        return collectInto(sent)(delivery);
      }
    }
    return { handlers: [Mailer] };
  });
  const newsletters = ids('newsletter', 60);
  for (const id of newsletters) await fleet.publish(bulk, id);
  await fleet.publish(urgent, 'reset');
  await fleet.advanceBy(seconds(2));
  expect(sent).toContain('reset');
  expect(sent.length).toBeLessThanOrEqual(3 * 2 * 2 + 1);
  await fleet.restart();
  await fleet.advanceBy(minutes(1));
  expect(distinct(sent)).toEqual([...newsletters, 'reset']);
});

it('each API process gets the replies to its requests, although the replying service was down', async () => {
  const requests = topic<{ id: string }>('requests');
  const replies = topic<{ id: string; text: string }>('replies');
  const answersByProcess = new Map<string, EventEmitter>();
  const fleet = await startFleet(({ name }) => {
    const answers = new EventEmitter();
    answersByProcess.set(name, answers);
    const handle = ({ payload }: Delivery<{ id: string; text: string }>) => {
      answers.emit(payload.id, payload.text);
      return success();
    };
    return {
      handlers: [defineHandler({ name: 'receive', subscription: 'api', source: replies, type: 'broadcast', handle })],
    };
  });
  const asked = ORDERS.map((id, index) => {
    const { name, runtime } = fleet.worker((index % 3) + 1);
    return Promise.all([once(answersByProcess.get(name)!, id), runtime.publisher(requests).publish({ id })]);
  });
  await fleet.advanceBy(seconds(2));
  const quote = defineHandler({
    name: 'quote',
    subscription: 'pricing',
    source: requests,
    handle: ({ payload: { id } }) => success(replies.message({ id, text: `price of ${id}` })),
  });
  await fleet.startService({ handlers: [quote] });
  const answered = await fleet.run(Promise.all(asked));
  expect(answered.map(([answer]): unknown => answer)).toEqual(ORDERS.map((id) => [`price of ${id}`]));
});

it("the guide's KEDA triggers see the retries that wait while no worker runs", async () => {
  const triggers = [...textOf('docs/guides/production/scaling.md').matchAll(/ topic: (\S+)\n +subscription: (\S+)/g)];
  const charged: string[] = [];
  const fleet = await startFleet(
    billing((delivery) => (delivery.attempt === 1 ? retryAfter(hours(1)) : collectInto(charged)(delivery)), {
      retryTopic: true,
    }),
  );
  const backlogs = () =>
    triggers.map(([, name, subscription]) => fleet.broker.stats(name!).subscriptions.get(subscription!)?.backlog);
  await placeOrders(fleet);
  await fleet.scale(0);
  await fleet.advanceBy(hours(2));
  expect(backlogs()).toEqual([0, ORDERS.length]);
  await fleet.scale(1);
  await fleet.advanceBy(minutes(1));
  expect([backlogs(), charged.toSorted(), fleet.deadLetters(orders)]).toEqual([[0, 0], ORDERS, []]);
});
