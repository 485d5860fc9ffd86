// Starting and signalling workflows from topics, in virtual time.
import { minutes } from 'pulsework';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn, startOn, workflowTimeline } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { add, cart, items } from './cart.js';

it('a topic trigger starts one workflow per id and sends it one signal per message, ignoring duplicate messages', async () => {
  await using test = await testWorkflow(cart);
  await add(test, 'ann', 'tea', { 'pulsework-message-id': 'm' });
  await add(test, 'ann', 'tea', { 'pulsework-message-id': 'm' });
  await add(test, undefined, 'none');
  await add(test, 'ann', 'milk');
  expect(await test.result(cart, 'ann')).toEqual(['ann', 'tea', 'milk']);
  expect(await test.workflows.list()).toMatchObject([{ id: 'ann', attributes: { first: 'tea' } }]);
  expect(workflowTimeline(await test.history(cart, 'ann'))).toContain(
    'by a message on persistent://public/default/items',
  );
});

it('a trigger logs a start that it ignores because the id exists, unless the message is also a signal', async () => {
  const ignored: unknown[] = [];
  const drop = (): void => undefined;
  const info = (message: string, fields: unknown): void => {
    if (message.startsWith('workflow not started')) ignored.push(fields);
  };
  const greet = defineWorkflow({
    name: 'greet',
    version: 1,
    input: z.unknown(),
    triggers: [startOn(items, { id: ({ payload }) => payload.user! })],
    run: async () => undefined,
  });
  await using test = await testWorkflow([cart, greet], { logger: { debug: drop, info, warn: drop, error: drop } });

  for (const item of ['tea', 'milk']) await add(test, 'ann', item);

  expect(ignored).toMatchObject([{ workflow: 'greet', id: 'ann', topic: 'persistent://public/default/items' }]);
});

it.each(['worker', 'store'])(
  "a signal from a topic trigger, sent before the wait's timeout, is still delivered after an outage of the %s",
  async (what) => {
    const wait = defineWorkflow({
      name: 'wait',
      version: 1,
      input: z.null(),
      triggers: [signalOn(items, { signal: 'added', id: ({ payload }) => payload.user! })],
      run: (flow) => flow.signal('added', { timeoutMs: minutes(1) }),
    });
    await using test = await testWorkflow(wait);
    for (const id of ['ann', 'bob']) await test.start(wait, { id, input: null });
    const restoreStore = test.isolateStore();
    if (what === 'worker') test.kill();
    for (let i = 0; i < 20; i++) await add(test, 'other', 'tea');
    await add(test, 'ann', 'milk');
    await test.advanceBy(minutes(5));
    restoreStore();
    if (what === 'worker') await test.restart();
    expect(await test.result(wait, 'ann')).toMatchObject({ item: 'milk' });
    expect(await test.result(wait, 'bob')).toBeUndefined();
  },
);

it("triggers that do not match the workflow's definition are rejected", async () => {
  const wrong = defineWorkflow({
    name: 'wrong',
    version: 1,
    input: z.number(),
    signals: {},
    triggers: [
      // @ts-expect-error the payload is not a number
      startOn(items, { id: () => '1' }),
      startOn(items, { id: () => '2', input: ({ payload }) => payload.item.length }),
      startOn('numbers', { id: ({ key }) => key! }),
      signalOn(items, { signal: 'added', id: () => '1' }),
    ],
    run: async () => undefined,
  });
  await expect(testWorkflow(wrong)).rejects.toThrow('declare it in "signals"');
  expect(() => startOn(items, {} as never)).toThrow('"id"');
});

it("a worker uses the newest version's trigger, with its subscription and input, and records the topic", async () => {
  const version = (number: number) =>
    defineWorkflow({
      name: 'greet',
      version: number,
      input: z.string(),
      triggers: [startOn(items, { id: () => `v${number}`, subscription: `s${number}`, input: (d) => d.payload.item })],
      run: async () => undefined,
    });
  await using test = await testWorkflow([version(2), version(1)]);
  await add(test, 'ann', 'tea');

  expect([...test.broker.stats('items').subscriptions]).toMatchObject([['s2', { type: 'key-shared' }]]);
  expect(await test.workflows.list()).toMatchObject([
    { id: 'v2', version: 2, input: 'tea', attributes: { 'pulsework.topic': 'persistent://public/default/items' } },
  ]);
});

it.each([
  [undefined, ['ann', 'bob']],
  ['latest', ['bob']],
] as const)('a new trigger with initialPosition %s starts workflows for %j', async (initialPosition, expected) => {
  const greet = { name: 'greet', version: 1, input: z.any(), run: async () => undefined };
  await using test = await testWorkflow(defineWorkflow(greet));
  test.broker.createSubscription('items', 'retention');
  await add(test, 'ann', 'tea');
  await test.restart(
    defineWorkflow({ ...greet, triggers: [startOn(items, { id: ({ payload }) => payload.user!, initialPosition })] }),
  );
  await add(test, 'bob', 'tea');

  expect((await test.workflows.list()).map(({ id }) => id)).toEqual(expected);
});

it('"redact" removes secrets from the dead letter of a trigger that throws', async () => {
  const failToMap = (): string => {
    throw new Error('token=hunter2 has expired');
  };
  const leaky = defineWorkflow({
    name: 'leaky',
    version: 1,
    input: z.unknown(),
    triggers: [startOn(items, { id: failToMap })],
    run: async () => undefined,
  });
  await using kit = await testRuntime({
    workflows: { store: memoryWorkflowStore(), definitions: [leaky], redact: [/hunter2/] },
  });
  await kit.publish(items, { item: 'tea' });
  await kit.settled();

  expect(kit.deadLetters(items).map(({ reason }) => reason)).toEqual([expect.stringContaining('has expired')]);
  expect(JSON.stringify(kit.deadLetters(items))).not.toContain('hunter2');
});

it('signalOn() ignores a second message with the same "eventId"', async () => {
  const basket = defineWorkflow({
    name: 'basket',
    version: 1,
    input: z.null(),
    triggers: [signalOn(items, { signal: 'added', id: () => 'a', eventId: ({ payload }) => payload.item })],
    run: async (flow) => [await flow.signal('added'), await flow.signal('added')],
  });
  await using test = await testWorkflow(basket);
  await test.start(basket, { id: 'a', input: null });
  for (const item of ['tea', 'tea', 'milk']) await add(test, undefined, item);

  expect(await test.result(basket, 'a')).toEqual([{ item: 'tea' }, { item: 'milk' }]);
});

it('a workflow remembers the latest 1,000 event ids after continueAsNew', async () => {
  const basket = defineWorkflow({
    name: 'basket',
    version: 1,
    input: z.null(),
    triggers: [signalOn(items, { signal: 'added', id: () => 'a', eventId: ({ payload }) => payload.item })],
    async run(flow) {
      if (flow.run > 1) return flow.signal('added');
      for (let i = 0; i < 1_000; i++) await flow.signal('added');
      return flow.continueAsNew(null);
    },
  });
  await using test = await testWorkflow(basket);
  await test.start(basket, { id: 'a', input: null });
  for (let i = 0; i < 1_000; i++) {
    await test.broker.publish('items', { payload: Buffer.from(`{"item":"${i}"}`), key: 'k', properties: {} });
  }
  await test.settled();
  expect(await test.describe(basket, 'a')).toMatchObject({ run: 2 });
  for (const item of ['0', '999', 'new']) await add(test, undefined, item);

  expect(await test.result(basket, 'a')).toEqual({ item: 'new' });
});
