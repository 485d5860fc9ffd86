// A timestamp in place of a delay, or a date from epoch seconds, is rejected.
import { inspect } from 'node:util';
import {
  days,
  defer,
  defineHandler,
  dependencyDown,
  hours,
  minutes,
  retryAfter,
  success,
  topic,
  type MessageOptions,
  type Outcome,
} from 'pulsework';
import { DeadLetters, Messages } from 'pulsework/operations';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';

const TIMESTAMP = 'looks like a timestamp';
const SECONDS = 'looks like epoch seconds';

const orders = topic<number>('orders');
const mails = topic<string>('mails');
const inSeconds = (ms: number): Date => new Date(Math.floor(ms / 1_000));

/** The handler returns the outcome for its first call only. @param outcome receives a time one minute ahead */
async function start(outcome: (dueMs: number) => Outcome): Promise<{ fleet: TestFleet; calls: () => number }> {
  let calls = 0;
  const handle = (): Outcome => {
    calls += 1;
    return calls === 1 ? outcome(fleet.clock.now() + minutes(1)) : success();
  };
  const handler = defineHandler({ name: 'send', source: orders, subscription: 'mailer', publishes: [mails], handle });
  const fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
  onTestFinished(() => fleet.close());
  return { fleet, calls: () => calls };
}

it.each<[string, string, (dueMs: number) => Outcome]>([
  ['defer()', TIMESTAMP, (dueMs) => defer(dueMs)],
  ['retryAfter()', TIMESTAMP, (dueMs) => retryAfter(dueMs)],
  ['defer()', SECONDS, (dueMs) => defer(inSeconds(dueMs))],
])('a time in %s that %s fails the attempt', async (call, problem, outcome) => {
  const { fleet, calls } = await start(outcome);
  await fleet.publish(orders, 1);
  await fleet.advanceBy(minutes(10));

  expect(logText(fleet)).toContain(call);
  expect(logText(fleet)).toContain(problem);
  expect(calls()).toBe(2);
});

function logText({ logs }: TestFleet): string {
  return inspect(logs, { depth: 5, maxStringLength: null });
}

it('dependencyDown() probes after its default delay if "retryAfterMs" is a timestamp', async () => {
  const { fleet, calls } = await start((retryAfterMs) => dependencyDown('bank', { retryAfterMs }));
  await fleet.publish(orders, 1);
  await fleet.advanceBy(minutes(10));

  expect(calls()).toBe(2);
});

it('the messages of a batch that is deferred by a timestamp are dead-lettered', async () => {
  const handler = defineHandler({
    name: 'send',
    source: orders,
    subscription: 'mailer',
    batch: { maxMessages: 3 },
    handle: (): Outcome => defer(fleet.clock.now()),
  });
  await using fleet: TestFleet = await testFleet({ handlers: [handler] }, { workers: 1 });
  for (const order of [1, 2, 3]) await fleet.publish(orders, order);
  await fleet.advanceBy(hours(1));

  const letter = { reason: expect.stringContaining(TIMESTAMP) };
  expect(fleet.deadLetters(orders)).toMatchObject([letter, letter, letter]);
});

it.each<[string, string, (dueMs: number) => MessageOptions]>([
  ['deliverAfterMs', TIMESTAMP, (deliverAfterMs) => ({ deliverAfterMs })],
  ['deliverAt', SECONDS, (dueMs) => ({ deliverAt: inSeconds(dueMs) })],
  ['deliverAt', TIMESTAMP, (dueMs) => ({ deliverAt: new Date(dueMs + dueMs) })],
  ['eventTime', SECONDS, (dueMs) => ({ eventTime: inSeconds(dueMs) })],
])('a message whose %s %s is rejected', async (parameter, problem, options) => {
  const { fleet, calls } = await start((dueMs) => success(mails.message('hello', options(dueMs))));
  await fleet.publish(orders, 1);
  const publishing = fleet.worker(1).runtime.publisher(mails).publish('hello', options(fleet.clock.now()));

  await expect(publishing).rejects.toMatchObject({
    code: 'PUBLISH_REFUSED',
    message: expect.stringMatching(`"${parameter}" .*${problem}`),
  });
  await fleet.advanceBy(minutes(1));
  expect(calls()).toBe(2);
  expect(fleet.published(mails)).toEqual([]);
});

it('the operations reject a range that begins at a date from epoch seconds', async () => {
  const { fleet } = await start(() => success());
  const since = inSeconds(fleet.clock.now());

  await expect(
    fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).groups({ since })),
  ).rejects.toThrow(SECONDS);
  await expect(
    fleet.operate((config, transport) => new Messages({ ...config, transport }).replay({ handler: 'send', since })),
  ).rejects.toThrow(SECONDS);
});

it('a transaction rejects a timestamp as its timeout', async () => {
  const { fleet } = await start(() => success());
  const { runtime } = fleet.worker(1);

  await expect(runtime.transaction(() => undefined, { timeoutMs: fleet.clock.now() })).rejects.toThrow(TIMESTAMP);
});

it.each<[string, (dueMs: number) => Outcome]>([
  ['a deferral until a Date', (dueMs) => defer(new Date(dueMs))],
  ['a deferral until the epoch', () => defer(new Date(0))],
  ['a deferral of 30 days', () => defer(days(30))],
  ['a deferral of 100 years', () => defer(days(365 * 100))],
  ['a retry after an hour', () => retryAfter(hours(1))],
  ['a delayed message', (dueMs) => success(mails.message('hello', { deliverAt: new Date(dueMs) }))],
  ['an event of last century', () => success(mails.message('hello', { eventTime: new Date('1975-01-01') }))],
])('%s is accepted', async (_, outcome) => {
  const { fleet } = await start(outcome);
  await fleet.publish(orders, 1);
  await fleet.advanceBy(minutes(2));

  expect(fleet.logs).toEqual([]);
});
