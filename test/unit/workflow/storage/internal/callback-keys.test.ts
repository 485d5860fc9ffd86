// The log that brings the events of a topic together with the callbacks that have their key.
import { expect, it, vi } from 'vitest';
import { days, hours } from '../../../../../src/index.js';
import { FakeClock } from '../../../../../src/testing.js';
import { createKeyLogController } from '../../../../../src/workflow/triggers/callback-key-controller.js';
import {
  valueForVersion,
  type KeyEvent,
  type KeyLogEntry,
} from '../../../../../src/workflow/storage/internal/callback-keys.js';
import { recordKeyOf } from '../../../../../src/workflow/storage/internal/record-kinds.js';
import { problemLog } from '../../../../support/problem-log.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';

const JOB = { name: 'job', id: 'a' };
const LOG = recordKeyOf('callbackKey', 'job', 'k');
const FIRST = { id: 'a', seed: 'seed', answerName: 'first' };
const SECOND = { ...FIRST, answerName: 'second' };

const event = (eventId: string): KeyEvent => ({ kind: 'event', eventId, value: eventId });

/** The workflow waits for the key. */
async function waiting() {
  const world = await memoryRecords();
  await world.start(JOB);
  const key = world.records.callbackKeys.of('job', 'k');
  await key.addWaiter(FIRST);
  return {
    ...world,
    key,
    add: (eventId: string, keyId = 'k') => world.records.callbackKeys.addEvent('job', keyId, event(eventId)),
    offeredTo: async (waiter: typeof FIRST) => (await key.eventsFor(waiter)).map(({ eventId }) => eventId),
  };
}

it('a forwarded event answers only the version for which it was read', () => {
  const forwarded = { ...event('e'), audience: { only: 2 } };

  expect([1, 2].map((version) => valueForVersion(forwarded, version)?.value)).toEqual([undefined, 'e']);
});

it('an event answers one of two callbacks of a workflow, and is offered to that one again after a crash', async () => {
  const { key, add, offeredTo } = await waiting();
  await key.addWaiter(SECOND);
  await add('e');
  await key.take(event('e'), FIRST);

  expect([await offeredTo(FIRST), await offeredTo(SECOND)]).toEqual([['e'], []]);
});

it('a redelivered event is stored once, and wakes its workflow again', async () => {
  const { add, offeredTo } = await waiting();
  await add('e');

  expect([await add('e'), await offeredTo(FIRST)]).toEqual([{ notifiedIds: ['a'], missedId: undefined }, ['e']]);
});

it('a full log rejects a new event, but not the redelivery of one that was taken', async () => {
  const { key, add } = await waiting();
  await add('taken');
  await key.take(event('taken'), FIRST);
  for (let n = 0; n < 100; n++) await add(`e${n}`);

  expect([await add('new'), await add('taken')]).toMatchObject(['full', { notifiedIds: ['a'] }]);
});

it('an event that arrives while its log is being deleted reaches the next callback', async () => {
  const { key, add, end, offeredTo } = await waiting();
  await end(LOG);
  await add('e');
  await key.addWaiter(SECOND);

  expect(await offeredTo(SECOND)).toEqual(['e']);
});

/** Runs the cleanup of a log whose only entries, the waiter and an event, are eight days old. */
async function keptAfterCleanup(prepare: (world: Awaited<ReturnType<typeof waiting>>) => Promise<unknown>) {
  const world = await waiting();
  await prepare(world);
  const { records, clock, time } = world;
  const log: KeyLogEntry[] = [
    { kind: 'waiting', ...FIRST, atMs: 0 },
    { ...event('e'), atMs: 0 },
  ];
  time.nowMs = days(8);
  const cleanUp = createKeyLogController(LOG, {
    records,
    clock: new FakeClock(clock.now()),
    logger: problemLog().logger,
  });
  return (await cleanUp(null, log)).keptCommands?.map((entry) => (entry as KeyLogEntry).kind);
}

it('an old event stays only while its workflow has not read it', async () => {
  expect(await keptAfterCleanup(({ add }) => add('e'))).toEqual(['waiting', 'event']);
  expect(
    await keptAfterCleanup(async ({ records, add }) => {
      await records.callbackKeys.of('job', 'other').addWaiter(SECOND);
      await add('e', 'other');
    }),
  ).toEqual(['waiting']);
});

it('an old callback is removed once another workflow has taken its id', async () => {
  const replace = async ({ records, start }: Awaited<ReturnType<typeof waiting>>) => {
    await records.runs.remove(JOB);
    await start(JOB, 'another seed');
  };

  expect(await keptAfterCleanup(replace)).toEqual([]);
});

it('an event that arrives after its workflow has ended is reported, unless it repeats the last answer', async () => {
  const { key, add, end, records } = await waiting();
  expect(await key.missedEvent()).toBeUndefined();
  await add('answer');
  expect(await key.missedEvent()).toMatchObject({ eventId: 'answer' });
  await key.take(event('answer'), FIRST);
  expect(await key.missedEvent()).toBeUndefined();
  await end(JOB);
  const repeat = () => records.callbackKeys.addEvent('job', 'k', { ...event('answer'), eventId: 'repeat' });

  expect([await add('late'), await repeat()]).toEqual([
    { notifiedIds: [], missedId: 'a' },
    { notifiedIds: [], missedId: undefined },
  ]);
});

it('the store buffers 100 events for a key that no callback has had, and the first callback sees them all', async () => {
  const { add, records } = await waiting();
  const answers = [];
  for (let n = 0; n <= 100; n++) answers.push(await add(`e${n}`, 'new'));
  const key = records.callbackKeys.of('job', 'new');

  expect(answers.slice(99)).toEqual([{ notifiedIds: [], missedId: undefined }, 'full']);
  expect([await key.addWaiter(SECOND), (await key.eventsFor(SECOND)).length]).toEqual([true, 100]);
});

it('a workflow that begins to wait after an event was taken does not receive it, whatever its callback is called', async () => {
  const { key, add, offeredTo } = await waiting();
  const earlier = { ...FIRST, id: 'earlier' };
  const later = { ...FIRST, id: 'later' };
  await key.addWaiter(earlier);
  await add('e');
  await key.take(event('e'), FIRST);

  expect([await key.addWaiter(later), await offeredTo(later), await offeredTo(earlier)]).toEqual([false, [], ['e']]);
});

it('the copies of a message for two versions are both stored', async () => {
  const { key, records } = await waiting();
  for (const audience of [{ except: [2] }, { only: 2 }]) {
    await records.callbackKeys.addEvent('job', 'k', { ...event('e'), audience });
  }

  expect((await key.eventsFor(FIRST)).map(({ audience }) => audience)).toEqual([{ except: [2] }, { only: 2 }]);
});

it.each([
  [15, 0, 15],
  [16, 59_999, 1],
  [16, 60_000, 16],
])('a log of %i entries that was read %i ms ago costs a read of %i', async (length, ageMs, count) => {
  const { add, offeredTo, store, time } = await waiting();
  for (let n = 1; n < length; n++) await add(`e${n}`);
  time.nowMs += ageMs;
  const inbox = vi.spyOn(store, 'inbox');

  expect(await offeredTo(FIRST)).toHaveLength(length - 1);
  expect(await inbox.mock.results[0]!.value).toHaveLength(count);
});

it.each([
  [days(7) - 1, 3, days(7) - 1 + hours(1), 0],
  [days(7), 0, undefined, 1],
])(
  'a cleanup after %i ms keeps %i entries, and warns only of an unread event',
  async (nowMs, count, nextRunAt, warnings) => {
    const { records, clock, time } = await memoryRecords();
    const { logger, problems } = problemLog();
    time.nowMs = nowMs;
    const log: KeyLogEntry[] = [
      { ...event('read'), source: 'read', atMs: 0 },
      { kind: 'taken', eventId: 'read', ...FIRST, atMs: 0 },
      { ...event('unread'), source: 'unread', atMs: 0 },
    ];
    const pass = await createKeyLogController(LOG, { records, clock: new FakeClock(clock.now()), logger })(null, log);

    expect([pass.keptCommands?.length, pass.nextRunAt]).toEqual([count, nextRunAt]);
    expect(problems().match(/source: '\w+'/g) ?? []).toEqual(Array(warnings).fill("source: 'unread'"));
  },
);

it('an event counts as missed if it repeats an answer while a new callback waits, or if it has no value', async () => {
  const { key, add, records } = await waiting();
  await add('answer');
  await key.take(event('answer'), FIRST);
  await key.addWaiter(SECOND);
  await records.callbackKeys.addEvent('job', 'k', { ...event('answer'), eventId: 'next' });
  await records.callbackKeys.addEvent('job', 'k', { kind: 'event', eventId: 'empty' });
  expect(await key.missedEvent('next')).toMatchObject({ eventId: 'next' });
  await key.take({ ...event('answer'), eventId: 'next' }, SECOND);

  expect(await key.missedEvent('empty')).toMatchObject({ eventId: 'empty' });
});
