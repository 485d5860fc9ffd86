// The advice that keeps the messages of a key in order while a topic changes, or while an operator repairs them.
import Database from 'libsql';
import { defineHandler, hours, minutes, seconds, success, topic, type Delivery } from 'pulsework';
import { Messages } from 'pulsework/operations';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { textOf } from '../../architecture/source-files.js';
import { ids, startFleet } from '../support/story.js';

const bookings = topic<number>('bookings');
const entries = topic<number>('entries');
const ACCOUNTS = ids('account', 8);
const ORDERED = { name: 'book', subscription: 'ledger', type: 'key-shared', ordering: 'key' } as const;

/** A booking takes ten seconds, so a producer that sends one every two seconds builds a backlog. */
function ledger() {
  const booked: Record<string, number[]> = {};
  const release =
    (...source: (typeof bookings)[]) =>
    ({ sleep }: FleetProcess) => {
      async function handle({ key = '', payload }: Delivery<number>) {
        await sleep(seconds(10));
        (booked[key] ??= []).push(payload);
        return success();
      }
      return { partitions: { bookings: 2 }, handlers: [defineHandler({ ...ORDERED, source, handle })] };
    };
  let sentCount = 0;
  async function produce(fleet: TestFleet, target: typeof bookings, count: number) {
    const publisher = fleet.worker(1).runtime.publisher(target);
    for (let sent = 0; sent < count; sent++) {
      sentCount += 1;
      for (const key of ACCOUNTS) await fleet.run(publisher.publish(sentCount, { key }));
      await fleet.advanceBy(seconds(2));
    }
  }
  /** A deploy returns the backlog to the broker, which delivers its partitions in any order. */
  async function isInOrder(fleet: TestFleet) {
    await fleet.restart();
    await fleet.advanceBy(minutes(15));
    expect(Object.values(booked).flat()).toHaveLength(sentCount * ACCOUNTS.length);
    return Object.values(booked).every((numbers) => numbers.every((number, index) => number === index + 1));
  }
  return { release, produce, isInOrder };
}

it.each([
  { name: 'keeps order if the producer restarts', restartsProducer: true, keepsOrder: true },
  { name: 'breaks order if the producer resumes', restartsProducer: false, keepsOrder: false },
])('adding partitions to an empty backlog $name', async (story) => {
  const { release, produce, isInOrder } = ledger();
  const fleet = await startFleet(release(bookings));
  await produce(fleet, bookings, 3);
  await fleet.advanceBy(minutes(1));

  fleet.broker.growPartitions('bookings', 5);
  if (story.restartsProducer) await fleet.worker(1).restart();
  await produce(fleet, bookings, 40);

  expect(await isInOrder(fleet)).toBe(story.keepsOrder);
});

it.each([
  { name: 'keeps order after the backlog is empty', waitsForBacklog: true, keepsOrder: true },
  { name: 'breaks order during a backlog', waitsForBacklog: false, keepsOrder: false },
])('moving a producer to a renamed topic $name', async (story) => {
  const { release, produce, isInOrder } = ledger();
  const fleet = await startFleet(release(bookings));
  await fleet.deploy(release(bookings, entries));
  await produce(fleet, bookings, 10);

  if (story.waitsForBacklog) await fleet.advanceBy(minutes(2));
  await produce(fleet, entries, 10);

  expect(await isInOrder(fleet)).toBe(story.keepsOrder);
});

it('a released key continues although its timed-out handler never returns', async () => {
  const booked: number[] = [];
  const fleet = await startFleet(({ sleep }) => ({
    handlers: [
      defineHandler({
        ...ORDERED,
        source: bookings,
        timeoutMs: seconds(10),
        async handle({ payload, attempt }) {
          if (payload === 1 && attempt === 1) await sleep(hours(9));
          booked.push(payload);
          return success();
        },
      }),
    ],
  }));
  for (const amount of [1, 2]) await fleet.publish(bookings, amount, { key: 'account' });
  await fleet.advanceBy(minutes(5));
  const subscriptions = fleet.workers.map(({ runtime }) => runtime.subscription('ledger', 'bookings'));
  expect(subscriptions.flatMap((each) => each.blockedKeys())).toMatchObject([{ stillRunning: true }]);
  expect(booked).not.toContain(2);

  for (const subscription of subscriptions) subscription.release('account');
  await fleet.advanceBy(minutes(1));

  expect(booked).toEqual([1, 2]);
});

describe("a replay to the guide's handler that keeps the latest value", () => {
  async function startWithBug() {
    const statement = /`(UPDATE accounts SET credit_limit[^`]+)`/.exec(textOf('docs/guides/handlers/ordering.md'))![1]!;
    const database = new Database(':memory:');
    onTestFinished(() => void database.close());
    database.exec(`CREATE TABLE accounts (id, credit_limit, source_partition DEFAULT '', position DEFAULT '');
      INSERT INTO accounts (id) VALUES ('ann')`);
    const release = (factor: number) => {
      function handle({ key, payload, originId, position }: Delivery<number>) {
        database.prepare(statement.replaceAll('$', '?')).run(key, payload * factor, originId.split(':')[2], position);
        return success();
      }
      return { handlers: [defineHandler({ ...ORDERED, source: bookings, handle })] };
    };
    const fleet = await startFleet(release(100));
    for (const limit of [1, 2]) await fleet.publish(bookings, limit, { key: 'ann' });
    await fleet.deploy(release(1));
    const replay = (until?: Date) =>
      fleet.operate((config, transport) =>
        new Messages({ ...config, transport }).replay({ handler: 'book', since: new Date(0), until, again: true }),
      );
    return { fleet, replay, limits: () => database.prepare('SELECT credit_limit FROM accounts').raw().all().flat() };
  }

  it('corrects the value that a bad release wrote', async () => {
    const { replay, limits } = await startWithBug();
    expect(limits()).toEqual([200]);

    await replay();

    expect(limits()).toEqual([2]);
  });

  it('does not overwrite a value that arrived after the fix', async () => {
    const { fleet, replay, limits } = await startWithBug();
    const fixed = new Date(fleet.clock.now() - 1);
    await fleet.publish(bookings, 3, { key: 'ann' });
    await fleet.settled();

    await replay(fixed);

    expect(limits()).toEqual([3]);
  });
});
