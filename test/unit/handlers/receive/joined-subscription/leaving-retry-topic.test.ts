// A handler stops receiving from an old retry topic, and loses no message of its source.
import { expect, it } from 'vitest';
import type { ReceivedMessage, Subscription, SubscriptionState } from '../../../../../src/index.js';
import { JoinedSubscription } from '../../../../../src/handlers/receive/joined-subscription.js';
import { FakeClock } from '../../../../../src/testing.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { problemLog } from '../../../../support/problem-log.js';

function createSide(topic: string) {
  const waiting: ((message: ReceivedMessage) => void)[] = [];
  const side = {
    isClosed: false,
    report: (_: SubscriptionState): void => undefined,
    deliver: (key: string) => waiting.shift()?.({ id: { topic }, key, properties: {} } as ReceivedMessage),
    receive: () => new Promise((resolve) => waiting.push(resolve)),
    onState: (report: (state: SubscriptionState) => void) => void (side.report = report),
    close: async () => void (side.isClosed = true),
  };
  return side;
}

/** One retry has been received, so the source has a call in progress. */
async function afterOneRetry() {
  const source = createSide('in');
  const retries = createSide('old');
  const joined = new JoinedSubscription({
    sourceSubscription: source as unknown as Subscription,
    retrySubscription: retries as unknown as Subscription,
    retryTopics: ['old'],
    handler: 'h',
    clock: new FakeClock(),
    logger: problemLog().logger,
  });
  const keys: unknown[] = [];
  const receive = () => void joined.receive(new AbortController().signal).then((message) => keys.push(message?.key));
  receive();
  retries.deliver('retry');
  await settlePromises();
  return { source, retries, joined, keys, receive };
}

it.each(['before', 'after'])('a message that arrives %s the next receive is returned by it', async (when) => {
  const { source, joined, keys, receive } = await afterOneRetry();
  await joined.removeRetrySubscription('old');
  for (const act of when === 'before'
    ? [() => source.deliver('new'), receive]
    : [receive, () => source.deliver('new')]) {
    act();
    await settlePromises();
  }

  expect(keys).toEqual(['retry', 'new']);
});

it('leaving a topic twice does not close the source', async () => {
  const { source, retries, joined } = await afterOneRetry();
  await joined.removeRetrySubscription('old');
  await joined.removeRetrySubscription('old');

  expect([retries.isClosed, source.isClosed]).toEqual([true, false]);
});

it('the connection of a topic that was left no longer affects the health', async () => {
  const { retries, joined } = await afterOneRetry();
  const states: unknown[] = [];
  joined.onState((state) => void states.push(state));
  await joined.removeRetrySubscription('old');
  retries.report({ topic: 'old', state: 'lost' } as SubscriptionState);

  expect(states).toEqual([]);
});
