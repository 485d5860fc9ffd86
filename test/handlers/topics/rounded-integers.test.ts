// Code that reads an integer which JSON parsing has rounded gets no wrong id. Code that ignores it keeps working.
import { pino } from 'pino';
import {
  consoleLogger,
  defineHandler,
  hours,
  idempotent,
  jsonCodec,
  memoryIdempotencyStore,
  minutes,
  on,
  pinoLogger,
  skip,
  success,
  textCodec,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
  type Topic,
} from 'pulsework';
import { losslessJsonCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn, startOn, type WorkflowDefinition } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { problemLog } from '../../support/problem-log.js';

interface Order {
  readonly id: number;
  readonly sku: string;
}

const ORDER = '{"id":1234567890123456789,"sku":"tea"}';
const LETTER = {
  reason: expect.stringMatching(/payload.*\.id is an integer above 2\^53.*losslessJsonCodec.*Number\(\)/),
};
const orders = topic<Order>('orders');
const Sku = z.object({ sku: z.string() });
const WholeOrder = Sku.extend({ id: z.number() });

async function receive(
  options: Exclude<Parameters<typeof testRuntime>[0], readonly unknown[]>,
  name: string,
  ...texts: string[]
) {
  const kit = closedAfterTest(await testRuntime({ ...options, logger: problemLog().logger }));
  const source = topic(name, { codec: textCodec });
  for (const text of texts) await kit.publish(source, text, { key: 'tea' });
  await kit.advanceBy(minutes(1));
  return { kit, letters: kit.deadLetters(source) };
}

function handling<T>(source: Topic<never, T>, handle: (payload: T) => Outcome) {
  return {
    handlers: [defineHandler({ name: 'book', source, subscription: 's', handle: ({ payload }) => handle(payload) })],
  };
}

it.each<[string, Topic<never>, (order: Order) => unknown]>([
  ['the handler', orders, ({ id }) => id],
  ['a forwarded message', orders, (order) => topic('copies').message(order)],
  ['the validator', topic('orders', { payload: WholeOrder }), () => 0],
  ['a coercion', topic('orders', { payload: z.object({ id: z.coerce.string() }) }), () => 0],
  ['the handler of a wrapped JSON codec', topic('orders', { codec: { ...jsonCodec } }), ({ id }) => id],
])('a message is dead-lettered at once if %s reads a rounded integer', async (_, source, read) => {
  const seen: unknown[] = [];
  const application = handling(source, (order) => (seen.push(read(order as Order)), success()));
  const { letters } = await receive(application, 'orders', ORDER);

  expect(letters).toMatchObject([LETTER]);
  expect(seen).toEqual([]);
});

it('a batch handler dead-letters only the message with the rounded integer', async () => {
  const booked = new Set<number>();
  const handler = defineHandler({
    name: 'book',
    source: orders,
    subscription: 's',
    batch: { maxMessages: 3 },
    handle: (deliveries) => {
      for (const { payload } of deliveries) booked.add(payload.id);
      return success();
    },
  });
  const { letters } = await receive({ handlers: [handler] }, 'orders', '{"id":1}', ORDER, '{"id":2}');

  expect(letters).toMatchObject([LETTER]);
  expect([...booked]).toEqual([1, 2]);
});

it.each<[string, Topic<never, { readonly sku: string }>]>([
  ['no schema', orders],
  ['a schema without the field', topic('orders', { payload: Sku })],
  ['a stated rounding', topic('orders', { payload: Sku.extend({ id: z.coerce.number() }), codec: losslessJsonCodec })],
])('a handler with %s reads the other fields', async (_, source) => {
  const seen: string[] = [];
  await receive(
    handling(source, ({ sku }) => (seen.push(sku), success())),
    'orders',
    ORDER,
  );

  expect(seen).toEqual(['tea']);
});

const idOfRun = ({ payload }: { readonly payload: { readonly sku: string } }): string => payload.sku;

function shipping(input: z.ZodType, source: Topic<never, { readonly sku: string }> = orders) {
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input,
    triggers: [startOn(source, { id: idOfRun })],
    run: async (_flow, order) => order,
  });
  return { workflows: { store: memoryWorkflowStore(), definitions: [ship as WorkflowDefinition] } };
}

const STARTS = [
  ['a trigger', 'orders', ORDER],
  ['an event', 'pulsework-workflow-ship', `{"v":1,"id":"tea","kind":"start","input":${ORDER}}`],
];

it.each(STARTS)('%s starts a workflow whose schema ignores the rounded integer', async (_, name, text) => {
  const { kit } = await receive(shipping(Sku), name, text);

  expect(await kit.workflows.describe('ship', 'tea')).toMatchObject({ status: 'completed', result: { sku: 'tea' } });
});

it.each(STARTS)('%s is dead-lettered if the workflow would receive the rounded integer', async (_, name, text) => {
  for (const schema of [WholeOrder, Sku.loose(), z.any()]) {
    const { kit, letters } = await receive(shipping(schema), name, text);

    expect(letters).toMatchObject([LETTER]);
    expect(await kit.workflows.describe('ship', 'tea')).toBeUndefined();
  }
});

it('a trigger whose topic shares a transforming schema with the workflow ignores the rounded integer', async () => {
  const Marked = z.object({
    sku: z.string(),
    note: z
      .string()
      .default('')
      .transform((note) => `${note}!`),
  });
  const { kit } = await receive(shipping(Marked, topic('orders', { payload: Marked })), 'orders', ORDER);

  expect(await kit.workflows.describe('ship', 'tea')).toMatchObject({ result: { sku: 'tea', note: '!' } });
});

it.each([
  { schema: Sku, letters: [], status: 'completed' },
  { schema: WholeOrder, letters: [LETTER], status: 'running' },
])('the schema of a signal decides whether its trigger needs the integer: $status', async ({ schema, ...expected }) => {
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.unknown(),
    signals: { ordered: schema },
    triggers: [
      startOn(orders, { id: idOfRun, input: () => null }),
      signalOn(orders, { signal: 'ordered', id: idOfRun }),
    ],
    run: (flow) => flow.signal('ordered'),
  });
  const { kit, letters } = await receive(
    { workflows: { store: memoryWorkflowStore(), definitions: [ship] } },
    'orders',
    ORDER,
  );

  expect(letters).toMatchObject(expected.letters);
  expect((await kit.workflows.describe('ship', 'tea'))?.status ?? 'running').toBe(expected.status);
});

describe('code that catches the error of the read', () => {
  type Handle = (delivery: Delivery<Order>) => Outcome | Promise<Outcome>;

  const book: Handle = ({ payload }) => success(topic('bookings').message(payload.id));
  const skipOnError: Handle = (delivery) => {
    try {
      return book(delivery);
    } catch {
      return skip('a bad order');
    }
  };
  const catching = (outcome: Outcome): Plugin => ({
    name: 'catch-all',
    async aroundHandler(_, next) {
      try {
        return await next();
      } catch {
        return outcome;
      }
    },
  });

  function toLogLine(payload: unknown): string {
    try {
      return JSON.stringify(payload);
    } catch {
      return 'unreadable';
    }
  }

  async function lettersOf(handle: Handle, options: Pick<HandlerOptions, 'onError' | 'plugins' | 'idempotent'> = {}) {
    const handler = defineHandler({ name: 'book', source: orders, subscription: 's', handle, ...options });
    const { letters } = await receive({ handlers: [handler] }, 'orders', ORDER);
    return letters;
  }

  it.each<[string, Handle, Parameters<typeof lettersOf>[1]]>([
    ['a handler', skipOnError, {}],
    ['an asynchronous handler', (delivery) => Promise.resolve(delivery).then(skipOnError), {}],
    ['a plugin that skips', book, { plugins: [catching(skip('failed'))] }],
    ['a plugin that acknowledges', book, { plugins: [catching(success())] }],
    [
      'a rule for an error that replaces it',
      (delivery) =>
        Promise.resolve(delivery)
          .then(book)
          .catch(() => Promise.reject(new RangeError('a bad order'))),
      { onError: [on(RangeError, () => skip('a bad order'))] },
    ],
  ])('does not discard the message in %s', async (_, handle, options) => {
    expect(await lettersOf(handle, options)).toMatchObject([LETTER]);
  });

  it('does not record the message as done', async () => {
    const guard = idempotent({ key: () => 'tea', scope: 'book', store: memoryIdempotencyStore(), ttlMs: hours(1) });
    const handler = defineHandler({
      name: 'book',
      source: orders,
      subscription: 's',
      handle: skipOnError,
      idempotent: guard,
    });
    const { letters } = await receive({ handlers: [handler] }, 'orders', ORDER, ORDER);

    expect(letters).toMatchObject([LETTER, LETTER]);
  });

  it('does not discard the other messages of a batch', async () => {
    const booked: number[] = [];
    const handler = defineHandler({
      name: 'book',
      source: orders,
      subscription: 's',
      batch: { maxMessages: 3, maxWaitMs: 10_000 },
      handle: (deliveries) => {
        try {
          booked.push(...deliveries.map(({ payload }) => payload.id));
          return success();
        } catch {
          return skip('a bad batch');
        }
      },
    });
    const { letters } = await receive({ handlers: [handler] }, 'orders', '{"id":1}', ORDER, '{"id":2}');

    expect(letters).toMatchObject([LETTER]);
    expect(booked).toEqual([1, 2]);
  });

  it('does not discard the message in the id of a trigger', async () => {
    const id = ({ payload }: Delivery<Order>) =>
      toLogLine(payload) === 'unreadable' ? skip('a bad order') : payload.sku;
    const ship = defineWorkflow({
      name: 'ship',
      version: 1,
      input: Sku,
      triggers: [startOn(orders, { id })],
      run: async () => null,
    });
    const { letters } = await receive(
      { workflows: { store: memoryWorkflowStore(), definitions: [ship] } },
      'orders',
      ORDER,
    );

    expect(letters).toMatchObject([LETTER]);
  });

  it.each([
    ['consoleLogger', (write: (line: string) => void) => consoleLogger({ level: 'info', write })],
    ['pinoLogger', (write: (line: string) => void) => pinoLogger(pino({}, { write }))],
  ])('may skip a message that %s has logged', async (_, createLogger) => {
    const lines: string[] = [];
    const logger = createLogger((line) => lines.push(line));

    expect(await lettersOf(({ payload }) => (logger.info('ignored', { payload }), skip('not coffee')))).toEqual([]);
    expect(lines).toHaveLength(1);
  });

  it('may skip a message that a plugin logs before and after the handler', async () => {
    const lines: string[] = [];
    const logging: Plugin = {
      name: 'log',
      async aroundHandler({ payload }, next) {
        lines.push(toLogLine(payload));
        const outcome = await next();
        lines.push(toLogLine(payload));
        return outcome;
      },
    };

    expect(await lettersOf(() => skip('not coffee'), { plugins: [logging] })).toEqual([]);
    expect(lines).toEqual(['unreadable', 'unreadable']);
  });

  it('may complete or retry a message that its own logger has read', async () => {
    const lines: string[] = [];
    const letters = await lettersOf(({ payload, attempt }) => {
      lines.push(toLogLine(payload));
      if (attempt === 1) throw new Error('the database is busy');
      return success();
    });

    expect(letters).toEqual([]);
    expect(lines).toEqual(['unreadable', 'unreadable']);
  });
});
