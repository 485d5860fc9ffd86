// The log that brings the events of a topic together with the callbacks that have their key.
import { expect, it } from 'vitest';
import { days } from '../../../../src/index.js';
import { createKeyLogController } from '../../../../src/workflow/intake/callback-key-controller.js';
import { valueForVersion, type KeyEvent, type KeyLogEntry } from '../../../../src/workflow/records/callback-keys.js';
import { recordKeyOf } from '../../../../src/workflow/records/record-kinds.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';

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
  const cleanUp = createKeyLogController(LOG, { records, clock: clock as never, logger: problemLog().logger });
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
