// Handlers of non-persistent topics, where every message has the position 0:0 and none is redelivered.
import { describe, expect, it } from 'vitest';
import {
  defineHandler,
  fixedBackoff,
  minutes,
  poison,
  retry,
  seconds,
  success,
  topic,
  type HandlerDefinition,
  type Outcome,
} from '../../../src/index.js';
import { testRuntime, type TestRuntime } from '../../../src/testing.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { scattered } from '../../support/seeded.js';

const prices = topic<string>('non-persistent://public/default/prices');
const alarms = topic<string>('alarms');

function handler(
  handle: (payload: string, attempt: number) => Outcome | Promise<Outcome>,
  more: object = {},
): HandlerDefinition {
  return defineHandler({
    name: 'h',
    source: prices,
    subscription: 's',
    redelivery: { maxDeliveries: 3, backoff: fixedBackoff(minutes(20)) },
    ...more,
    handle: ({ payload, attempt }) => handle(payload, attempt),
  });
}

function settlements(kit: TestRuntime): unknown[] {
  return kit.outcomes().map(({ attempt, outcome, settlement }) => `${attempt} ${outcome} ${settlement}`);
}

async function publish(kit: TestRuntime, ...payloads: string[]): Promise<void> {
  for (const payload of payloads) await kit.publish(prices, payload);
  await kit.settled();
}

describe('a handler of a non-persistent topic', () => {
  it('gets every message, and its outgoing messages have distinct ids', async () => {
    const seen: string[] = [];
    const all = handler((payload) => {
      seen.push(payload);
      return success(alarms.message(payload));
    });
    await using kit = await testRuntime([all]);
    await publish(kit, 'a', 'b', 'c');

    expect(seen).toEqual(['a', 'b', 'c']);
    const ids = kit.published(alarms).map(({ properties }) => properties['pulsework-message-id']);
    expect(new Set(ids).size).toBe(3);
  });

  it.each(['shared', 'key-shared', 'failover'] as const)('retries in memory on %s', async (type) => {
    const twice = handler((payload, attempt) => (payload === 'bad' && attempt < 3 ? retry('later') : success()), {
      type,
      ordering: 'none',
    });
    await using kit = await testRuntime([twice]);
    await publish(kit, 'bad', 'good');
    await kit.advanceBy(minutes(41));

    expect(settlements(kit).toSorted()).toEqual([
      '1 retry redeliver',
      '1 success acknowledge',
      '2 retry redeliver',
      '3 success acknowledge',
    ]);
  });

  it('retries through a retry topic, and dead-letters with the reason', async () => {
    const never = handler(() => retry('no'), { retryTopic: true, deadLetterTopic: 'graveyard' });
    await using kit = await testRuntime([never]);
    await publish(kit, 'a', 'b');
    expect(settlements(kit)).toHaveLength(2);
    await kit.advanceBy(minutes(20) - 1);
    expect(settlements(kit)).toHaveLength(2);
    await kit.advanceBy(minutes(21));

    expect(settlements(kit).slice(4)).toEqual(['3 retry dead-letter', '3 retry dead-letter']);
    expect(kit.deadLetters(prices)).toMatchObject([
      { payload: 'a', reason: 'no', attempts: 3 },
      { payload: 'b', reason: 'no', attempts: 3 },
    ]);
  });

  it('shuts down cleanly with one message running and one waiting for a retry', async () => {
    const kit = await testRuntime([
      handler((payload) => (payload === 'slow' ? new Promise<never>(() => undefined) : retry('later'))),
    ]);
    await publish(kit, 'slow', 'waits');
    await kit.close();

    expect([kit.runtime.state, kit.clock.pendingTimers]).toEqual(['closed', []]);
  });
});

it('the test kit records publishes to non-persistent topics, even without a consumer', async () => {
  await using kit = await testRuntime([
    handler(() => poison('no'), { deadLetterTopic: 'non-persistent://public/default/x' }),
  ]);
  await publish(kit, 'a');
  await kit.publish('non-persistent://public/default/nobody', 5, { properties: { n: '1' } });
  await kit.advanceBy(seconds(1));

  expect(kit.published(prices)).toMatchObject([{ payload: 'a' }]);
  expect(kit.published('non-persistent://public/default/nobody')).toMatchObject([
    { payload: 5, properties: { n: '1' } },
  ]);
  expect(kit.deadLetters(prices)).toMatchObject([{ payload: 'a', reason: 'no' }]);
});

it('workers that start in the same millisecond give their messages different ids', async () => {
  const world = new World();
  const ids = new Set<string>();
  const collector = defineHandler({
    name: 'h',
    source: prices,
    subscription: 's',
    handle: ({ originId }) => (ids.add(originId), success()),
  });
  for (const seed of [1, 2]) await world.start({ handlers: [collector], random: scattered(seed) });
  for (let i = 0; i < 6; i++) {
    await world.publish(prices.name, 'price');
    await world.clock.advanceBy(10);
  }

  expect(ids.size).toBe(6);
  await world.end();
});
