// Which messages and workflows `Messages.find` returns, and what it says about the rest.
import { days, defineHandler, idempotent, memoryIdempotencyStore, poison, success, topic } from 'pulsework';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { messagesOf, texts } from './messages-kit.js';

const orders = topic<string>('orders');
const refunds = topic<string>('refunds');
const bills = topic<string>('bills');

async function shop(idReuse?: 'after-end') {
  const handlers = [orders, refunds].map((source) =>
    defineHandler({
      name: source.name,
      source,
      subscription: 'shop',
      handle: ({ payload }) => (payload === 'bad' ? poison('declined') : success(bills.message(payload))),
    }),
  );
  const pay = defineWorkflow({
    name: 'pay',
    version: 1,
    input: z.string(),
    idReuse,
    triggers: [startOn(bills, { id: ({ payload }) => `pay-${payload}` })],
    run: async () => undefined,
  });
  return messagesOf({ handlers, ...running(pay) });
}

const topicsOf = ({ messages }: { readonly messages: readonly { readonly topic: string }[] }) =>
  messages.map((each) => each.topic.split('/').at(-1)).toSorted();

it.each([
  ['the handled messages of all topics', 'ok', undefined, ['orders', 'refunds']],
  ['the handled messages of one topic', 'ok', 'refunds', ['refunds']],
  ['the failed messages of all topics', 'bad', undefined, ['orders', 'refunds']],
  ['the failed messages of one topic', 'bad', 'refunds', ['refunds']],
])('a search by key finds %s', async (_, payload, only, topics) => {
  const { fleet, use } = await shop();
  for (const source of [orders, refunds]) await fleet.publish(source, payload, { key: 'k' });

  expect(topicsOf(await use((messages) => messages.find('k', { topic: only })))).toEqual(topics);
});

it.each([
  [3, ['k2', 'k1', 'k0'], []],
  [2, ['k2', 'k1'], [/^Only the newest 2 matches are shown/]],
])('a search without a term and with a limit of %i returns the newest messages', async (limit, keys, notes) => {
  const { fleet, use } = await shop();
  for (const key of ['k0', 'k1', 'k2']) {
    await fleet.publish(orders, 'ok', { key });
    await fleet.advanceBy(10);
  }

  const found = await use((messages) => messages.find(undefined, { topic: 'orders', limit }));

  expect([found.messages.map(({ key }) => key), found.notes]).toEqual([keys, texts(...notes)]);
  expect(found).not.toHaveProperty('workflows');
});

it.each([undefined, 'after-end'] as const)(
  'the id of a workflow with idReuse %s finds it, and only the message that started it',
  async (idReuse) => {
    const { fleet, use } = await shop(idReuse);
    await fleet.publish(orders, 'handled');
    for (const payload of ['direct', 'other']) await fleet.publish(bills, payload);
    await fleet.workflows.start('pay', { id: 'by-client', input: '' });
    const find = async (id: string) => {
      const { messages, workflows } = await use((each) => each.find(id));
      return [messages.map(({ payload }) => payload), workflows];
    };
    const found = (id: string) => [{ name: 'pay', id, status: 'completed' }];

    expect(await find('pay-handled')).toEqual([['handled'], found('pay-handled')]);
    expect(await find('pay-direct')).toEqual([['direct'], found('pay-direct')]);
    expect(await find('by-client')).toEqual([[], found('by-client')]);
    expect(await find('pay-unknown')).toEqual([[], undefined]);
  },
);

it('the id that a handler gave its output finds that message', async () => {
  const { fleet, use } = await shop();
  for (const payload of ['a', 'b']) await fleet.publish(orders, payload);
  const [output] = (await use((messages) => messages.find('pay-a'))).messages;

  const { messages } = await use((each) => each.find(output!.properties['pulsework-message-id'], { topic: 'bills' }));

  expect(messages.map(({ payload }) => payload)).toEqual(['a']);
});

it.each(['', 'x'.repeat(5_000)])('a term that cannot be a workflow id is no failure of the store', async (term) => {
  const { use } = await shop();

  expect(await use((messages) => messages.find(term))).toMatchObject({ messages: [], isComplete: true });
});

it.each([
  [
    'replay rejects an empty list of types',
    'replay',
    { since: new Date(0), types: [] },
    '"types" must be an array of one or more event types',
  ],
  [
    'replay rejects a type that is not in a list',
    'replay',
    { since: new Date(0), types: 'paid' },
    '"types" must be an array of one or more event types',
  ],
  [
    'replay rejects a type that is an object',
    'replay',
    { since: new Date(0), types: [{}] },
    '"types" must be an array of one or more event types',
  ],
  [
    'eraseOutcomes rejects a key that is not in a list',
    'eraseOutcomes',
    { keys: 'a' },
    '"keys" must be an array of strings',
  ],
  [
    'eraseOutcomes rejects a key that is a number',
    'eraseOutcomes',
    { keys: ['a', 1] },
    '"keys" must be an array of strings',
  ],
  ['eraseOutcomes rejects a handler that is not idempotent', 'eraseOutcomes', { keys: ['a'] }, /"idempotent"/],
] as const)('%s', async (_, method, options, problem) => {
  const { use } = await shop();

  await expect(
    use<unknown>((messages) => messages[method]({ handler: 'orders', ...options } as never)),
  ).rejects.toThrow(problem);
});

it('eraseOutcomes names missing keys as one problem', async () => {
  const { use } = await shop();

  await expect(
    use((messages) => messages.eraseOutcomes({ handler: 'orders', keys: undefined as never })),
  ).rejects.toMatchObject({
    problems: texts(/"keys" is missing/),
  });
});

it.each([
  ['memory', [/^The store is in memory/]],
  ['shared', []],
])('eraseOutcomes in a store named "%s" says whether other processes keep their records', async (name, notes) => {
  const store = Object.assign(memoryIdempotencyStore(), { name });
  const guard = idempotent({ key: () => 'a', scope: 'once', store, ttlMs: days(1) });
  const handler = defineHandler({
    name: 'orders',
    source: orders,
    subscription: 'shop',
    idempotent: guard,
    handle: () => success(),
  });
  const { fleet, use } = await messagesOf({ handlers: [handler] });
  await fleet.publish(orders, 'ok');

  expect((await use((messages) => messages.eraseOutcomes({ handler: 'orders', keys: ['a'] }))).notes).toEqual(
    texts(...notes),
  );
});

it('a search without a match says how far back the topic reaches', async () => {
  const { fleet, use } = await shop();
  await fleet.publish(orders, 'ok', { key: 'k' });

  expect((await use((messages) => messages.find('other', { topic: 'orders' }))).notes).toEqual(
    texts(/orders begins at .* Retention may have removed earlier messages/),
  );
});

it('the id of a replayed output finds the original output too', async () => {
  const { fleet, use, replay } = await shop();
  await fleet.publish(orders, 'a');
  await replay({ handler: 'orders', again: true, replayId: 'fix' });
  const [replayed] = (await use((messages) => messages.find(undefined, { topic: 'bills' }))).messages;
  const id = replayed!.properties['pulsework-message-id'];
  expect(id).toContain('/replay/fix');

  const { messages } = await use((each) => each.find(id, { topic: 'bills' }));

  expect(messages.map(({ payload }) => payload)).toEqual(['a', 'a']);
});

it('an interrupted search does not call a message acknowledged, because it may have missed its dead letter', async () => {
  const { fleet, use } = await shop();
  await fleet.publish(orders, 'ok', { key: 'k' });
  const stop = new AbortController();
  await fleet.scale(0);
  for (let n = 1; n < 1_000; n++) await fleet.broker.publish('orders', { payload: null, properties: {} });

  const found = await use((each) =>
    each.find('k', { topic: 'orders', signal: stop.signal, onProgress: () => stop.abort() }),
  );

  expect(found).toMatchObject({
    isComplete: false,
    messages: [{ handlers: [{ handler: 'orders', state: 'unknown' }] }],
  });
});

it.each([
  [0, 0],
  [1, 1],
  [5_000, 0],
])('a term is sought in the store only if it can be a workflow id: %i characters', async (length, lookups) => {
  const { use } = await shop();
  const get = vi.fn(async () => undefined);

  await use((messages) => messages.findWith({ definitions: [{ name: 'pay' } as never], get }, 'x'.repeat(length), {}));

  expect(get).toHaveBeenCalledTimes(lookups);
});

it('the newest messages of a topic show their dead letters', async () => {
  const { fleet, use } = await shop();
  await fleet.publish(orders, 'bad');

  const { messages } = await use((each) =>
    each.newest({ definitions: [], get: async () => undefined }, { topic: 'orders' }),
  );

  expect(messages).toMatchObject([{ handlers: [{ state: 'dead-lettered' }] }]);
});
