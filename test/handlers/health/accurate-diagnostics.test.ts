// Health, warnings and dead letter reasons describe what actually happens.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import {
  defineHandler,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerFunction,
  type HandlerOptions,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

function handlerOf(handle: HandlerFunction<unknown>, options: HandlerOptions = {}, source = 'jobs') {
  return defineHandler({ name: source, source: topic(source), subscription: 's', ...options, handle });
}

const warnings = (text: string) => world.log.filter(({ level, message }) => level === 'warn' && message.includes(text));
const ORDERED = { type: 'key-shared', ordering: 'key', maxLaneMessages: 20 } as const;

it.each<[HandlerOptions, number]>([
  [ORDERED, seconds(4)],
  [ORDERED, seconds(20)],
  [{ fairness: { ratePerSecond: 0.2 }, maxLaneMessages: 20 }, 0],
])(
  'health never reports degraded for a long backlog of one key whose messages succeed (%j, runs of %i ms)',
  async (options, runMs) => {
    const runtime = await world.start({
      handlers: [handlerOf(() => sleep(world.clock, runMs).then(() => success()), options)],
    });
    for (let job = 0; job < 100; job++) await world.publish('jobs', job, { key: 'big' });
    const states = new Set<string | undefined>();
    for (let second = 0; second < 90; second++) {
      await world.clock.advanceBy(seconds(1));
      states.add(runtime.health()[0]?.state);
    }
    expect([...states]).toContain('paused');
    expect([...states]).not.toContain('degraded');
    expect(warnings('progress stalled')).toEqual([]);
  },
);

it("health reports degraded after a minute if a key's queue is full behind a hanging handler", async () => {
  world.endsEarly = true;
  const runtime = await world.start({ handlers: [handlerOf(() => new Promise(() => undefined), ORDERED)] });
  for (let job = 0; job < 30; job++) await world.publish('jobs', job, { key: 'big' });
  await world.clock.advanceBy(seconds(61));
  expect(runtime.health()[0]).toMatchObject({ state: 'degraded', pausedBy: ['lane-full'] });
});

/** Leaves two retries in the retry topic, and returns a handler function that records their runs. */
async function leaveRetries() {
  const old = await world.start({ handlers: [handlerOf(() => retryAfter(seconds(200)), { retryTopic: true })] });
  for (const job of [1, 2]) await world.publish('jobs', job);
  await world.clock.advanceBy(100);
  await world.drain(old);
  const done: unknown[] = [];
  const handle: HandlerFunction<unknown> = ({ payload }) => (done.push(payload), success());
  return { done, handle };
}

const LEFTOVER_RETRIES = { handler: 'jobs', topic: 'persistent://public/default/jobs-s-RETRY', backlog: 2 };

it.each([[['jobs']], [['jobs', 'jobs-s-RETRY']]])(
  'a Shared worker finishes the messages left in a retry topic after retryTopic is turned off (handlers on %j)',
  async (sources) => {
    const { done, handle } = await leaveRetries();

    await world.drain(await world.start({ handlers: [handlerOf(handle)] }));
    await world.start({ handlers: sources.map((source) => handlerOf(handle, {}, source)) });
    await world.clock.advanceBy(seconds(100));
    expect(done).toEqual([]);
    await world.clock.advanceBy(seconds(30));
    expect(done).toEqual([1, 2]);
    expect(world.log.find(({ message }) => message.startsWith('finishing the retries'))).toMatchObject({
      fields: LEFTOVER_RETRIES,
    });
    expect(warnings('retry topic')).toEqual([]);
  },
);

it.each(['exclusive', 'failover'] as const)(
  'a worker of type %s warns about messages left in a retry topic, and a handler on that topic runs them',
  async (type) => {
    const { done, handle } = await leaveRetries();

    await world.drain(await world.start({ handlers: [handlerOf(handle, { type })] }));
    expect(warnings('retry topic')).toMatchObject([{ fields: LEFTOVER_RETRIES }]);

    await world.start({ handlers: [handlerOf(handle, { type }), handlerOf(handle, {}, 'jobs-s-RETRY')] });
    await world.clock.advanceBy(seconds(100));
    expect(done).toEqual([]);
    await world.clock.advanceBy(seconds(30));
    expect(done).toEqual([1, 2]);
    expect(warnings('retry topic')).toHaveLength(1);
  },
);

it('the check for leftover retries does not create the retry topic', async () => {
  await world.start({ handlers: [handlerOf(() => success())] });
  await world.clock.advanceBy(100);
  expect(world.broker.hasTopic('jobs-s-RETRY')).toBe(false);
});

it('a worker reports a deleted partitioned topic without recreating it, and resumes when it is back', async () => {
  world.broker.createPartitionedTopic('jobs', 2);
  const runtime = await world.start({ handlers: [handlerOf(() => success())] });
  world.broker.deleteTopic('jobs', { force: true });
  await world.clock.advanceBy(seconds(6));
  expect([world.broker.topics(), runtime.health()[0]?.state]).toEqual([[], 'degraded']);
  world.broker.createPartitionedTopic('jobs', 2);
  await world.publish('jobs', 1);
  await world.clock.advanceBy(seconds(2));
  expect([world.reports.length, runtime.health()[0]?.state]).toEqual([1, 'running']);
});

const refused = new AggregateError([
  new Error('connect ECONNREFUSED ::1:5432'),
  new Error('connect ECONNREFUSED 127.0.0.1:5432'),
]);
const BOTH = 'connect ECONNREFUSED ::1:5432; connect ECONNREFUSED 127.0.0.1:5432';

it.each([
  [BOTH, refused],
  [`fetch failed: ${BOTH}`, new TypeError('fetch failed', { cause: refused })],
  ['cannot save: disk full', new Error('cannot save: disk full', { cause: new Error('disk full') })],
])('a dead letter\'s pulsework-reason property describes the thrown error as "%s"', async (reason, error) => {
  await world.start({ handlers: [handlerOf(() => Promise.reject(error), { redelivery: { maxDeliveries: 1 } })] });
  await world.publish('jobs', 1);
  await world.clock.advanceBy(100);
  const [letter] = await world.deadLetters('jobs', 's');
  expect(letter?.properties['pulsework-reason']).toBe(reason);
});
