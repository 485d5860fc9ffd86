// A value that code sets with `enterWith`, as nestjs-cls does, stays with its own message.
import { AsyncLocalStorage } from 'node:async_hooks';
import { defineHandler, minutes, success, topic, type Delivery, type Plugin, type RuntimeOptions } from 'pulsework';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { afterAll, expect, it } from 'vitest';
import { z } from 'zod';

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');
const NAMES = ['ann', 'bob', 'cat', 'dan', 'eve', 'fay'];
const customer = new AsyncLocalStorage<string>();
afterAll(() => customer.disable());

const base = { name: 'book', source: orders, subscription: 'booking' };

/** Enters each message's customer, and records the value that was there before. */
function recorder() {
  const inherited: unknown[] = [];
  const enter = (name: unknown): void => {
    inherited.push(customer.getStore());
    customer.enterWith(String(name));
  };
  return { inherited, enter };
}

async function handleAll(handlers: RuntimeOptions['handlers'], plugins: Plugin[] = []): Promise<void> {
  await using kit = await customer.run('worker', () => testRuntime({ handlers, plugins }));
  await Promise.all(NAMES.map((name) => kit.publish(orders, name)));
  await kit.advanceBy(minutes(1));
}

it.each([1, 10])('a handler with concurrency %i keeps its own customer and inherits none', async (concurrency) => {
  const { inherited, enter } = recorder();
  const kept: unknown[] = [];
  const handle = async ({ payload }: Delivery<string>) => {
    enter(payload);
    await Promise.resolve();
    kept.push(customer.getStore());
    return success();
  };
  await handleAll([defineHandler({ ...base, concurrency, handle })]);

  expect(inherited).toEqual(NAMES.map(() => 'worker'));
  expect(kept).toEqual(NAMES);
});

it("a plugin's customer reaches the handler and the output of that message", async () => {
  const { inherited, enter } = recorder();
  const publishers: unknown[] = [];
  const plugin: Plugin = {
    name: 'customer',
    aroundHandler: ({ payload }, next) => (enter(payload), next()),
    aroundPublish(request, next) {
      if (request.topic.endsWith('/receipts')) publishers.push(customer.getStore());
      return next(request);
    },
  };
  await handleAll([defineHandler({ ...base, handle: ({ payload }) => success(receipts.message(payload)) })], [plugin]);

  expect(inherited).toEqual(NAMES.map(() => 'worker'));
  expect(publishers).toEqual(NAMES);
});

it("onSettled never sees another message's customer", async () => {
  const { enter } = recorder();
  const seen: unknown[] = [];
  const handle = ({ payload }: Delivery<string>) => (enter(payload), success());
  const plugin: Plugin = { name: 'audit', onSettled: () => void seen.push(customer.getStore()) };
  await handleAll([defineHandler({ ...base, handle })], [plugin]);

  expect(seen).toEqual(NAMES.map((name): unknown => expect.toBeOneOf([name, 'worker'])));
});

it('each member, call and half of a batch starts in the context of the worker', async () => {
  const { inherited, enter } = recorder();
  const plugin: Plugin = { name: 'customer', aroundHandler: ({ payload }, next) => (enter(payload), next()) };
  const handle = (deliveries: readonly Delivery<string>[]) => {
    enter(deliveries[0]?.payload);
    if (deliveries.length > 2) throw new Error('too large');
    return success();
  };
  await handleAll([defineHandler({ ...base, batch: { maxMessages: 3 }, handle })], [plugin]);

  // Each of two batches has three calls, and passes its three members through the plugin twice.
  expect(inherited).toEqual(Array(18).fill('worker'));
});

it('the steps of a workflow inherit no customer from those of another', async () => {
  const { inherited, enter } = recorder();
  const book = defineWorkflow({
    name: 'book',
    version: 1,
    input: z.string(),
    run: (flow, name) => flow.step('book', () => enter(name)),
  });
  const bookAll = defineWorkflow({
    name: 'book-all',
    version: 1,
    input: z.null(),
    async run(flow) {
      await Promise.all(NAMES.map((name) => flow.child(book, name)));
    },
  });
  await using test = await customer.run('worker', () => testWorkflow([bookAll, book]));
  await test.start(bookAll, { id: 'all', input: null });
  await test.result(bookAll, 'all');

  expect(inherited).toEqual(NAMES.map(() => 'worker'));
});
