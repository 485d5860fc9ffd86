// Each subscription of a shared dead letter topic has a copy of a letter that belongs to no handler. It is listed once.
import { describe, expect, it } from 'vitest';
import { EmbeddedBroker, embedded } from '../../../../../../../src/embedded.js';
import { defineHandler, seconds, success } from '../../../../../../../src/index.js';
import { LetterBrowser } from '../../../../../../../src/tools/operations/dead-letters/browsing/letter-browser.js';
import { LetterIndex } from '../../../../../../../src/tools/operations/dead-letters/browsing/letter-index.js';
import { planStart } from '../../../../../../../src/handlers/plan/start-checks.js';
import { FakeClock } from '../../../../../../../src/testing.js';
import { closedAfterTest } from '../../../../../../support/closed-after-test.js';

const TOPIC = 'persistent://public/default/failed';

function createBrowser() {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const transport = embedded({ broker });
  const handlers = ['a', 'b', 'c'].map((name) =>
    defineHandler({ name, source: name, subscription: name, deadLetterTopic: 'failed', handle: () => success() }),
  );
  for (const name of ['a', 'b', 'c']) broker.createSubscription(TOPIC, name);
  const plan = planStart({ transport, handlers });
  const browser = closedAfterTest(new LetterBrowser(() => plan));
  async function run<T>(work: Promise<T>): Promise<T> {
    const state = { hasEnded: false };
    void Promise.allSettled([work]).then(() => (state.hasEnded = true));
    while (!state.hasEnded) await clock.advanceBy(50);
    return work;
  }
  const subscribe = (subscription: string) =>
    run(
      transport.subscribe({
        topics: [TOPIC],
        subscription,
        type: 'exclusive',
        consumerName: 'test',
        initialPosition: 'earliest',
        prefetch: 10,
      }),
    );
  return {
    browser,
    subscribe,
    store: (key: string, handler = 'gone') => {
      const properties = { 'pulsework-handler': handler, 'pulsework-subscription': handler, 'pulsework-reason': key };
      return run(broker.publish(TOPIC, { key, payload: Buffer.from('{}'), properties }));
    },
    /** Removes the oldest letter from each of these subscriptions. */
    remove: async (...subscriptions: string[]) => {
      for (const name of subscriptions) {
        const consumer = await subscribe(name);
        const message = await run(consumer.receive(new AbortController().signal));
        await run(consumer.acknowledge([message!.id]));
        await run(consumer.close());
      }
    },
    list: async () => {
      await clock.advanceBy(seconds(61));
      await run(browser.listGroups(undefined, 0, 10));
      await clock.advanceBy(seconds(5));
      const { items, status } = await run(browser.listGroups(undefined, 0, 10));
      return { ...status, items, letters: items.map(({ reason, count }) => `${count} ${reason}`).toSorted() };
    },
  };
}

describe('a letter that belongs to no handler', () => {
  it.each([
    ['no subscription', []],
    ['the first subscription', ['a']],
    ['the second subscription', ['b']],
    ['the first two subscriptions', ['a', 'b']],
    ['the last two subscriptions', ['b', 'c']],
  ])('is listed once after its removal from %s', async (_, subscriptions) => {
    const { store, remove, list } = createBrowser();
    await store('orphan');
    await store('declined', 'b');
    await remove(...subscriptions);

    expect(await list()).toMatchObject({ letters: ['1 declined', '1 orphan'], isComplete: true, problems: [] });
  });

  it('stays listed until its last copy is removed', async () => {
    const { store, remove, list } = createBrowser();
    await store('orphan');
    const counts = [(await list()).letters.length];
    for (const subscription of ['a', 'b', 'c']) {
      await remove(subscription);
      counts.push((await list()).letters.length);
    }

    expect(counts).toEqual([1, 1, 1, 0]);
  });

  it('is listed in place of an earlier one whose copies are all gone', async () => {
    const { store, remove, list } = createBrowser();
    for (const key of ['declined', 'expired']) await store(key);
    await remove('a');
    expect((await list()).letters).toEqual(['1 declined', '1 expired']);

    await remove('a', 'b', 'c');

    expect((await list()).letters).toEqual(['1 expired']);
  });

  it('is listed once if it arrives after the first scan', async () => {
    const { store, list } = createBrowser();
    await list();
    await store('orphan');

    expect((await list()).letters).toEqual(['1 orphan']);
  });

  it('leaves the list when its last copy is removed, although other letters remain', async () => {
    const { store, remove, list } = createBrowser();
    for (const key of ['declined', 'expired']) await store(key);
    await remove('a', 'a');
    expect((await list()).letters).toEqual(['1 declined', '1 expired']);

    await remove('b', 'c');

    expect((await list()).letters).toEqual(['1 expired']);
  });

  it('is not listed from a later subscription while the first cannot be read', async () => {
    const { store, subscribe, list } = createBrowser();
    await store('orphan');
    await subscribe('a');

    expect(await list()).toMatchObject({ letters: [], isComplete: false });
  });
});

it('a group is found although it is not in the first queue', async () => {
  const { store, list, browser } = createBrowser();
  await store('declined', 'c');
  const [group] = (await list()).items;

  expect(browser.findGroup(group!.id)).toMatchObject({ group: { count: 1 }, query: { handler: 'c' } });
});

describe('the index of one subscription', () => {
  const letterOf = (standing: string, entryId: number) =>
    ({
      standing,
      queue: { plans: [{}, {}] },
      message: { id: { topic: TOPIC, ledgerId: 1, entryId, partition: -1, batchIndex: -1, batchSize: 0 } },
    }) as never;

  it('does not count a letter that was moved for another subscription as a spare copy', () => {
    const index = new LetterIndex();
    index.add(letterOf('foreign', 0));

    expect([index.ownerless.size, index.spareCount]).toEqual([0, 0]);
  });

  it('remembers the positions of 50,000 spare copies, and only counts further ones', () => {
    const index = new LetterIndex();
    for (let entryId = 0; entryId < 49_999; entryId++) index.add(letterOf('spare', entryId));
    expect(index.knowsAllOwnerless).toBe(true);

    for (const entryId of [49_999, 50_000]) index.add(letterOf('spare', entryId));

    expect([index.knowsAllOwnerless, index.ownerless.size, index.spareCount]).toEqual([false, 50_000, 50_001]);
  });
});

it('the list is not complete if the dead letter topics cannot be found', async () => {
  const transport = Object.assign(closedAfterTest(embedded()), {
    listTopics: () => Promise.reject(new Error('no answer')),
  });
  const handler = defineHandler({
    name: 'a',
    source: { pattern: /orders-.*/ },
    subscription: 'a',
    handle: () => success(),
  });
  const plan = planStart({ transport, handlers: [handler] });
  const browser = closedAfterTest(new LetterBrowser(() => plan));

  expect((await browser.listGroups(undefined, 0, 10)).status).toMatchObject({
    isComplete: false,
    problems: ['Cannot list the dead letter topics: no answer'],
  });
});
