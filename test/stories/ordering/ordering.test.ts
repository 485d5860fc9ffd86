// The recipes of docs/guides/handlers/ordering.md on three workers.
import { readFileSync } from 'node:fs';
import Database from 'libsql';
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  minutes,
  poison,
  retry,
  seconds,
  success,
  topic,
  type HandlerFunction,
  type HandlerOptions,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { memoryOutbox, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ids, outage, startFleet } from '../support/story.js';

const bookings = topic<number>('bookings');
const ACCOUNTS = ids('account', 12);
const forEachAccount = <T>(value: T) => Object.fromEntries(ACCOUNTS.map((account) => [account, value]));

/** Each call takes a second. The broker keeps no order after a failure, like Pulsar. */
function startLedger(handle: HandlerFunction<number>, options: HandlerOptions = {}) {
  return startFleet((process: FleetProcess) => ({
    partitions: { bookings: 4 },
    handlers: [
      defineHandler({
        name: 'book',
        source: bookings,
        subscription: 'ledger',
        type: 'key-shared',
        ordering: 'key',
        orderedNegativeAck: 'disabled',
        ...options,
        handle: (delivery) => process.sleep(seconds(1)).then(() => handle(delivery)),
      }),
    ],
  }));
}

async function book(fleet: TestFleet, amounts: number[], thenWaitMs = minutes(1)) {
  for (const amount of amounts) for (const key of ACCOUNTS) await fleet.publish(bookings, amount, { key });
  await fleet.advanceBy(thenWaitMs);
}

const redrive = (fleet: TestFleet) =>
  fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive({ allowReordering: true }));

async function addPartition(fleet: TestFleet) {
  fleet.broker.growPartitions('bookings', 5);
  await fleet.restart();
  await fleet.advanceBy(minutes(2));
}

const HANDOVERS: [string, (fleet: TestFleet) => unknown][] = [
  ['a rolling restart', (fleet) => fleet.restart({ pauseMs: 500 })],
  ['a crash', (fleet) => fleet.worker(1).crash()],
  ['scaling up and down', (fleet) => fleet.scale(5).then(() => fleet.scale(1))],
];

it.each(HANDOVERS)('each key keeps its order through retries and %s', async (_, event) => {
  const booked: Record<string, number[]> = {};
  const failOnce = new Set(ACCOUNTS);
  const fleet = await startLedger(({ key = '', payload }) => {
    if (payload === 2 && failOnce.delete(key)) return retry();
    (booked[key] ??= []).push(payload);
    return success();
  });
  await book(fleet, [1, 2, 3, 4], 1_500);
  await event(fleet);
  await fleet.advanceBy(minutes(2));

  expect(booked).toEqual(forEachAccount([1, 2, 3, 4]));
});

it('a blocked key stays blocked through a restart, and continues without a gap when it is released', async () => {
  const booked: Record<string, number[]> = {};
  let isFixed = false;
  const fleet = await startLedger(
    ({ key = '', payload }) => {
      if (payload === 2 && !isFixed) return poison('a bug');
      (booked[key] ??= []).push(payload);
      return success();
    },
    { onDeadLetter: 'block-key' },
  );
  await book(fleet, [1, 2, 3]);
  await fleet.restart();
  expect(booked).toEqual(forEachAccount([1]));
  isFixed = true;
  for (const { runtime } of fleet.workers) {
    for (const key of ACCOUNTS) runtime.subscription('ledger', 'bookings').release(key);
  }
  await fleet.advanceBy(minutes(1));

  expect(booked).toEqual(forEachAccount([1, 2, 3]));
});

it('a timed-out handler that ignores its signal finishes before the next message of its key, also as workers join', async () => {
  const booked: Record<string, number[]> = {};
  const fleet = await startLedger(
    async ({ key = '', payload }) => {
      if (payload === 1) await new Promise<void>((resolve) => fleet.clock.setTimer(minutes(5), resolve));
      (booked[key] ??= []).push(payload);
      return success();
    },
    { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 } },
  );
  await book(fleet, [1, 2, 3]);
  await fleet.scale(5);
  await fleet.advanceBy(minutes(10));

  expect(booked).toEqual(forEachAccount([1, 2, 3]));
});

describe('add to a balance once', () => {
  it.each<(typeof HANDOVERS)[number]>([
    ...HANDOVERS,
    ['a broker outage', (fleet) => outage(fleet, fleet.isolateBroker())],
  ])('counts each booking through %s, a new partition and a redrive', async (_, event) => {
    const balances = forEachAccount(0);
    const inbox = effects(bookings, {
      key: brokerMessageKey,
      store: memoryOutbox().effects(),
      scope: 'ledger',
      ttlMs: days(30),
    });
    let isFixed = false;
    const fleet = await startLedger(
      (delivery) => {
        const { key = '', payload } = delivery;
        inbox.transaction(delivery).onCommit(() => (balances[key]! += payload));
        return payload === 1 && !isFixed ? poison('a bug') : success();
      },
      { effects: inbox },
    );
    await book(fleet, [1, 10, 100], 1_500);
    await event(fleet);
    await fleet.advanceBy(minutes(2));
    await addPartition(fleet);
    await book(fleet, [1_000]);
    isFixed = true;
    await redrive(fleet);

    expect(balances).toEqual(forEachAccount(1_111));
  });
});

it("the guide's overwrite keeps the latest value through a redrive and a new partition", async () => {
  const guide = readFileSync(new URL('../../../docs/guides/handlers/ordering.md', import.meta.url), 'utf8');
  const overwrite = /`(UPDATE accounts SET credit_limit[^`]+)`/.exec(guide)![1]!.replaceAll('$', '?');
  const database = new Database(':memory:');
  onTestFinished(() => void database.close());
  database.exec("CREATE TABLE accounts (id, credit_limit, source_partition DEFAULT '', position DEFAULT '')");
  for (const id of ACCOUNTS) database.prepare('INSERT INTO accounts (id) VALUES (?)').run(id);
  const distinct = (column: string) => database.prepare(`SELECT DISTINCT ${column} FROM accounts`).raw().all().flat();
  let isFixed = false;
  const fleet = await startLedger(({ key, payload, originId, position }) => {
    if (payload === 1 && !isFixed) return poison('a bug');
    database.prepare(overwrite).run(key, payload, originId.split(':')[2], position);
    return success();
  });
  await book(fleet, [1, 2]);
  isFixed = true;
  await redrive(fleet);
  expect(distinct('credit_limit')).toEqual([2]);
  await addPartition(fleet);
  await book(fleet, [3]);

  expect(distinct('source_partition')).toContain('4');
  expect(distinct('credit_limit')).toEqual([3]);
});
