// A timestamp in place of a delay, or a date from epoch seconds, causes a warning. The worker still uses the value.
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
  const handler = defineHandler({ name: 'send', source: orders, subscription: 'mailer', handle });
  const fleet = await testFleet({ handlers: [handler] }, { workers: 1 });
  onTestFinished(() => fleet.close());
  return { fleet, calls: () => calls };
}

function logged(fleet: TestFleet, text: string): readonly object[] {
  return fleet.logs.filter(({ message }) => message.includes(text)).map(({ fields }) => fields);
}

it.each<[string, (dueMs: number) => Outcome]>([
  ['defer()', (dueMs) => defer(dueMs)],
  ['retryAfter()', (dueMs) => retryAfter(dueMs)],
  ['retryAfterMs', (retryAfterMs) => dependencyDown('bank', { retryAfterMs })],
])('a timestamp in %s causes a warning, and the message keeps waiting', async (parameter, outcome) => {
  const { fleet, calls } = await start(outcome);
  await fleet.publish(orders, 1);
  await fleet.advanceBy(minutes(10));

  expect(logged(fleet, TIMESTAMP)).toMatchObject([{ handler: 'send', parameter }]);
  expect(calls()).toBe(1);
});

it('a deferral until a date from epoch seconds causes a warning, and ends at once', async () => {
  const { fleet, calls } = await start((dueMs) => defer(inSeconds(dueMs)));
  await fleet.publish(orders, 1);
  await fleet.advanceBy(1_000);

  expect(logged(fleet, SECONDS)).toMatchObject([{ handler: 'send', parameter: 'defer()' }]);
  expect(calls()).toBe(2);
});

it('the messages of a batch cause one warning together', async () => {
  const handler = defineHandler({
    name: 'send',
    source: orders,
    subscription: 'mailer',
    batch: { maxMessages: 3 },
    handle: (): Outcome => defer(fleet.clock.now()),
  });
  await using fleet: TestFleet = await testFleet({ handlers: [handler] }, { workers: 1 });
  for (const order of [1, 2, 3]) await fleet.publish(orders, order);
  await fleet.advanceBy(minutes(1));

  expect(logged(fleet, TIMESTAMP)).toHaveLength(1);
});

it.each<[string, string, (dueMs: number) => MessageOptions]>([
  ['deliverAfterMs', TIMESTAMP, (deliverAfterMs) => ({ deliverAfterMs })],
  ['deliverAt', SECONDS, (dueMs) => ({ deliverAt: inSeconds(dueMs) })],
  ['deliverAt', TIMESTAMP, (dueMs) => ({ deliverAt: new Date(dueMs + dueMs) })],
  ['eventTime', SECONDS, (dueMs) => ({ eventTime: inSeconds(dueMs) })],
])('a message whose %s %s is published with a warning', async (parameter, warning, options) => {
  const { fleet } = await start((dueMs) => success(mails.message('hello', options(dueMs))));
  await fleet.publish(orders, 1);
  const publisher = fleet.worker(1).runtime.publisher(topic<string>('notes'));
  await fleet.run(publisher.publish('hello', options(fleet.clock.now())));
  await fleet.advanceBy(1_000);

  expect(logged(fleet, warning)).toHaveLength(2);
  for (const name of ['mails', 'notes']) {
    expect(logged(fleet, warning)).toContainEqual(expect.objectContaining({ topic: name, parameter }));
  }
  expect(fleet.published(mails)).toHaveLength(1);
});

it('the operations warn of a range that begins at a date from epoch seconds', async () => {
  const { fleet } = await start(() => success());
  const since = inSeconds(fleet.clock.now());
  await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).groups({ since }));
  await fleet.operate((config, transport) => new Messages({ ...config, transport }).replay({ handler: 'send', since }));

  expect(logged(fleet, SECONDS)).toMatchObject([
    { call: 'DeadLetters', parameter: 'since' },
    { call: 'Messages', parameter: 'since' },
  ]);
});

it('a transaction warns of a timestamp as its timeout', async () => {
  const { fleet } = await start(() => success());
  await fleet.run(fleet.worker(1).runtime.transaction(() => undefined, { timeoutMs: fleet.clock.now() }));

  expect(logged(fleet, TIMESTAMP)).toMatchObject([{ call: 'transaction', parameter: 'timeoutMs' }]);
});

it.each<[string, (dueMs: number) => Outcome]>([
  ['a deferral until a Date', (dueMs) => defer(new Date(dueMs))],
  ['a deferral until the epoch', () => defer(new Date(0))],
  ['a deferral of 30 days', () => defer(days(30))],
  ['a deferral of 100 years', () => defer(days(365 * 100))],
  ['a retry after an hour', () => retryAfter(hours(1))],
  ['a delayed message', (dueMs) => success(mails.message('hello', { deliverAt: new Date(dueMs) }))],
  ['an event of last century', () => success(mails.message('hello', { eventTime: new Date('1975-01-01') }))],
])('%s causes no warning', async (_, outcome) => {
  const { fleet } = await start(outcome);
  await fleet.publish(orders, 1);
  await fleet.advanceBy(minutes(2));

  expect(fleet.logs).toEqual([]);
});
