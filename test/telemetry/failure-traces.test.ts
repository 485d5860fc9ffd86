// Hooks, error rules and log lines have the trace of the message or the run that they report on.
import { context, createContextKey, propagation, trace, type Context } from '@opentelemetry/api';
import {
  defineHandler,
  fixedBackoff,
  minutes,
  poison,
  seconds,
  success,
  topic,
  type HandlerDefinition,
  type Logger,
  type Outcome,
  type Plugin,
  type RunObserver,
  type RuntimeOptions,
  type Telemetry,
} from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { slowHandlerWarning } from 'pulsework/plugins';
import { Workflows, defineWorkflow, memoryWorkflowStore, type WorkflowDefinition } from 'pulsework/workflow';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { World } from '../support/fixtures/runtime-world.js';

beforeEach(() => new OtelSdk().register());
afterEach(() => OtelSdk.unregister());

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');
const source = { name: 'bill', source: orders, subscription: 'billing' };
const twice = { redelivery: { maxDeliveries: 2, backoff: fixedBackoff(seconds(1)) } };
const decline = (): never => {
  throw new RangeError('declined');
};

/** Notes the order whose trace is active in a hook, or is named in a log line. */
class Shop {
  readonly world = new World();
  readonly notes: string[] = [];
  readonly #orderByTrace = new Map<unknown, string>();

  readonly note = (what: string): void => {
    this.notes.push(`${what} in ${this.#orderByTrace.get(trace.getActiveSpan()?.spanContext().traceId)}`);
  };

  /** Like a log bridge, it reads the active span and ignores the fields. */
  get bridge(): Logger {
    return { debug: this.note, info: this.note, warn: this.note, error: this.note };
  }

  async start(options: Partial<RuntimeOptions>) {
    const runtime = await this.world.start({ handlers: [], telemetry: openTelemetry(), ...options });
    onTestFinished(() => this.world.end());
    return runtime;
  }

  /** Places the orders A and B at the same time, each in its own trace. */
  async placeOrders(place: (order: string) => Promise<unknown>): Promise<void> {
    const requests = ['A', 'B'].map((order) =>
      trace.getTracer('shop').startActiveSpan('request', async (span) => {
        this.#orderByTrace.set(span.spanContext().traceId, order);
        await place(order);
        span.end();
      }),
    );
    await Promise.all([...requests, this.world.clock.advanceBy(minutes(1))]);
  }

  async handleOrders(handler: HandlerDefinition, plugins: Plugin[] = []): Promise<void> {
    const runtime = await this.start({ handlers: [handler], plugins });
    await this.placeOrders((order) => runtime.publisher(orders).publish(order));
  }

  async runOrders(definition: WorkflowDefinition, plugins: Plugin[] = []): Promise<void> {
    const runtime = await this.start({ plugins });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [definition] });
    await this.placeOrders((id) => workflows.start(definition.name, { id, input: null }));
  }

  /** The order in the `trace_id` of each line that begins with `text`. */
  ordersOfLines(text: string): unknown[] {
    const lines = this.world.log.filter(({ message }) => message.startsWith(text));
    return lines.map(({ fields }) => this.#orderByTrace.get(fields['trace_id'])).toSorted();
  }
}

describe("a message's trace", () => {
  it('is active in the settlement hooks, and in the line about a hook that fails', async () => {
    const shop = new Shop();
    const plugin: Plugin = {
      name: 'tracker',
      onSettled: ({ settlement }) => shop.note(settlement),
      onDeadLettered: () => (shop.note('letter'), decline()),
    };

    await shop.handleOrders(defineHandler({ ...source, ...twice, handle: decline }), [plugin]);

    const expected = ['dead-letter', 'letter', 'redeliver'].flatMap((what) => [`${what} in A`, `${what} in B`]);
    expect(shop.notes.toSorted()).toEqual(expected);
    expect(shop.ordersOfLines('plugin hook failed')).toEqual(['A', 'B']);
  });

  it.each([
    { kind: 'synchronous', options: { handle: decline } },
    { kind: 'asynchronous', options: { handle: async () => decline() } },
    { kind: 'batch', options: { handle: decline, batch: { maxMessages: 1 } } },
  ])('is active in the onError rule of a $kind handler', async ({ options }) => {
    const shop = new Shop();
    const onError = [{ errorClass: RangeError, outcome: (error: Error) => (shop.note('rule'), poison(error)) }];

    await shop.handleOrders(defineHandler({ ...source, ...options, onError }));

    expect(new Set(shop.notes)).toEqual(new Set(['rule in A', 'rule in B']));
  });

  it("is active in the publish hooks of the handler's messages", async () => {
    const shop = new Shop();
    const plugin: Plugin = {
      name: 'tracker',
      aroundPublish: (request, next) => (request.topic.endsWith('receipts') && shop.note('publish'), next(request)),
    };

    await shop.handleOrders(defineHandler({ ...source, handle: () => success(receipts.message('paid')) }), [plugin]);

    expect(shop.notes.toSorted()).toEqual(['publish in A', 'publish in B']);
  });

  it("is active in the hooks after an operator's skip, which runs no handler", async () => {
    const shop = new Shop();
    const options = { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' } as const;
    const handlers = [defineHandler({ ...source, ...options, handle: () => poison('a bug') })];
    const runtime = await shop.start({
      handlers,
      plugins: [{ name: 'tracker', onDeadLettered: () => shop.note('letter') }],
    });
    await shop.placeOrders((key) => runtime.publisher(orders).publish(key, { key }));

    runtime.subscription('billing', 'orders').skip('B');
    await shop.world.clock.advanceBy(seconds(1));

    expect(shop.notes).toEqual(['letter in B']);
    expect(shop.ordersOfLines('delivery dead-lettered')).toEqual(['B']);
  });

  it('is named by the lines about a slow handler, an ack timeout and failing policies', async () => {
    const shop = new Shop();
    const handle = async ({ attempt }: { attempt: number }): Promise<Outcome> => {
      if (attempt === 1) await new Promise<void>((resolve) => shop.world.clock.setTimer(seconds(15), resolve));
      return decline();
    };
    const options = { concurrency: 2, ackTimeoutMs: seconds(10), fairness: { by: decline, maxConcurrent: 2 } };
    const redelivery = { maxDeliveries: 4, backoff: decline };

    await shop.handleOrders(defineHandler({ ...source, ...options, redelivery, handle }), [
      slowHandlerWarning({ afterMs: seconds(5) }),
    ]);

    for (const text of ['handler is slow', 'ack timeout exceeded', '"fairness.by" failed', 'the redelivery policy']) {
      expect(new Set(shop.ordersOfLines(text)), text).toEqual(new Set(['A', 'B']));
    }
  });

  it('is active in the logger for the lines about a retry, a dead letter and their failures', async () => {
    const shop = new Shop();
    shop.world.broker.createTopic('dead');
    shop.world.broker.terminate('dead');
    const handler = defineHandler({
      ...source,
      redelivery: { maxDeliveries: 2, backoff: decline },
      fairness: { by: decline, maxConcurrent: 1 },
      concurrency: 2,
      deadLetterTopic: 'dead',
      onDeadLetterRefused: { fallbackTopic: 'rejected' },
      handle: decline,
    });
    const runtime = await shop.start({ handlers: [handler], logger: shop.bridge });

    await shop.placeOrders((order) => runtime.publisher(orders).publish(order));

    const failures = ['"fairness.by" failed', 'the redelivery policy', 'dead letter not', 'dead letter rejected'];
    for (const text of ['delivery will run again', 'delivery dead-lettered', ...failures]) {
      const traces = shop.notes.filter((note) => note.startsWith(text)).map((note) => note.split(' ').at(-1));
      expect(new Set(traces), text).toEqual(new Set(['A', 'B']));
    }
  });

  it('is not named by a line about the whole worker', async () => {
    const shop = new Shop();
    const runtime = await shop.start({ handlers: [defineHandler({ ...source, handle: () => success() })] });

    await shop.placeOrders(() => runtime.drain());

    expect(shop.world.log.filter(({ message }) => message === 'runtime draining')).toEqual([
      { level: 'info', message: 'runtime draining', fields: { deadlineMs: expect.any(Number) } },
    ]);
  });
});

describe("a workflow's trace", () => {
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.null(),
    async run(flow) {
      flow.log.info('shipping');
      await flow.publish(receipts, 'paid');
      await flow.sleep('wait', seconds(5));
      flow.log.info('packing', { id: 'parcel-1' });
      await flow.step('pack', decline, twice);
    },
  });

  it('is active in the status and publish hooks', async () => {
    const shop = new Shop();
    const plugin: Plugin = {
      name: 'tracker',
      onWorkflowStatus: ({ workflow, status }) => shop.note(`${workflow.id} ${status}`),
      aroundPublish: (request, next) => (request.topic.endsWith('receipts') && shop.note('publish'), next(request)),
    };

    await shop.runOrders(ship, [plugin]);

    expect(shop.notes.toSorted()).toEqual(['A failed in A', 'B failed in B', 'publish in A', 'publish in B']);
  });

  it('is named by the lines of its code, its steps and its hooks', async () => {
    const shop = new Shop();

    await shop.runOrders(ship, [{ name: 'tracker', onWorkflowStatus: decline }]);

    for (const text of ['shipping', 'packing', 'plugin hook failed']) {
      expect(shop.ordersOfLines(text), text).toEqual(['A', 'B']);
    }
    expect(shop.ordersOfLines('workflow step failed')).toEqual(['A', 'A', 'B', 'B']);
  });

  it.each(['trace_id', 'span_id'])('does not replace a %s that the code gives to flow.log', async (field) => {
    const shop = new Shop();
    const own = defineWorkflow({
      name: 'own',
      version: 1,
      input: z.null(),
      async run(flow) {
        flow.log.info('own id', { [field]: 'mine' });
      },
    });

    await shop.runOrders(own);

    const lines = shop.world.log.filter(({ message }) => message === 'own id');
    expect(lines.map(({ fields }) => fields)).toEqual(
      ['A', 'B'].map((id) => ({ workflow: 'own', id, [field]: 'mine' })),
    );
  });

  it("keeps the step's span for a flow.log inside the step", async () => {
    const shop = new Shop();
    const stepSpanIds: unknown[] = [];
    const pack = defineWorkflow({
      name: 'pack',
      version: 1,
      input: z.null(),
      run: (flow) =>
        flow.step('pack', () => {
          stepSpanIds.push(trace.getActiveSpan()?.spanContext().spanId);
          flow.log.info('packing');
        }),
    });

    await shop.runOrders(pack);

    const lines = shop.world.log.filter(({ message }) => message === 'packing');
    expect(shop.ordersOfLines('packing')).toEqual(['A', 'B']);
    expect(lines.map(({ fields }) => fields['span_id'])).toEqual(stepSpanIds);
  });

  it('is named with the current activation by flow.log in a long, cached run', async () => {
    const shop = new Shop();
    const long = defineWorkflow({
      name: 'long',
      version: 1,
      input: z.null(),
      async run(flow) {
        for (let n = 0; n < 110; n++) await flow.step(`step-${n}`, () => n);
        for (const name of ['first', 'second', 'third']) {
          await flow.sleep(name, seconds(10));
          flow.log.info('awake');
        }
      },
    });

    await shop.runOrders(long);

    const spanIds = shop.world.log.filter(({ message }) => message === 'awake').map(({ fields }) => fields['span_id']);
    expect(shop.ordersOfLines('awake')).toEqual(['A', 'A', 'A', 'B', 'B', 'B']);
    expect(new Set(spanIds).size).toBe(6);
  });

  it('is named by the line about a message that cannot be published', async () => {
    const shop = new Shop();
    const plugin: Plugin = {
      name: 'cipher',
      aroundPublish: (request, next) => (request.topic.endsWith('receipts') ? decline() : next(request)),
    };

    await shop.runOrders(ship, [plugin]);

    expect(new Set(shop.ordersOfLines('workflow message'))).toEqual(new Set(['A', 'B']));
  });
});

describe('the context of a hook', () => {
  const REGION = createContextKey('region');
  const withBaggage = (name: string): Context =>
    propagation.setBaggage(context.active(), propagation.createBaggage({ [name]: { value: '1' } }));

  it("keeps the values and the baggage of the worker's start, and gets no baggage from a message or a run", async () => {
    const shop = new Shop();
    const seen = new Set<string>();
    const see = (hook: string): void => {
      const baggage = propagation
        .getActiveBaggage()
        ?.getAllEntries()
        .map(([name]) => name);
      seen.add(`${hook}: ${String(context.active().getValue(REGION))}, ${baggage?.join()}`);
    };
    const plugin: Plugin = {
      name: 'tracker',
      onDeadLettered: () => see('letter'),
      onWorkflowStatus: () => see('status'),
      aroundPublish: (request, next) => (request.topic.endsWith('orders') && see('publish'), next(request)),
    };
    const onError = [{ errorClass: RangeError, outcome: (error: Error) => (see('rule'), poison(error)) }];
    const handlers = [defineHandler({ ...source, onError, handle: decline })];
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      run: (flow) => flow.publish(orders, 'A'),
    });

    await context.with(withBaggage('worker').setValue(REGION, 'eu'), async () => {
      const runtime = await shop.start({ handlers, plugins: [plugin] });
      const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [order] });
      await shop.placeOrders((id) =>
        context.with(withBaggage('customer'), () => workflows.start(order, { id, input: null })),
      );
    });

    expect(seen).toEqual(new Set(['letter', 'publish', 'rule', 'status'].map((hook) => `${hook}: eu, worker`)));
  });
});

it("a user's Telemetry gets one within() for each run, with the handler's own error", async () => {
  const shop = new Shop();
  const calls: string[] = [];
  const within = <T>(run: () => T): T => {
    try {
      return run();
    } catch (error) {
      calls.push(`within: ${String(error)}`);
      throw error;
    } finally {
      calls.push('within');
    }
  };
  const ignore = (): void => undefined;
  const telemetry: Telemetry = {
    startRun: () => ({ within, settled: () => void calls.push('settled'), settlementFailed: ignore, dropped: ignore }),
  };
  const onError = [{ errorClass: RangeError, outcome: poison }];
  const handlers = [defineHandler({ ...source, onError, handle: decline })];
  await shop.start({ handlers, telemetry, plugins: [{ name: 'tracker', onSettled: ignore }] });

  await shop.world.publish('orders', 'A');
  await shop.world.clock.advanceBy(seconds(1));

  expect(calls).toEqual(['within: RangeError: declined', 'within', 'settled']);
});

describe("a user's Telemetry that answers for internal members", () => {
  const ignore = (): void => undefined;

  /** Like a test spy, it has a method for every name. */
  function spy<T extends object>(members: T): T {
    return new Proxy(members, {
      get: (target, name): unknown => (name in target ? Reflect.get(target, name) : ignore),
    });
  }

  function spyObservers(): Telemetry {
    const known = { logFields: undefined, settled: ignore, settlementFailed: ignore, dropped: ignore };
    const run: RunObserver = spy({ ...known, within: <T>(work: () => T): T => work() });
    const activation = spy({
      propertiesOf: <T>(properties: T): T => properties,
      startStep: () => undefined,
      ended: ignore,
    });
    return { startRun: () => run, startActivation: () => activation };
  }

  /** The inherited internal methods throw, because they read private fields. */
  function inheritedWrapper(): Telemetry {
    const inner = openTelemetry();
    const wrapper: Telemetry = Object.create(inner);
    const handlerHooks = [
      'onStart',
      'startRun',
      'startBatch',
      'startPublish',
      'onSettled',
      'onDrain',
      'onClose',
    ] as const;
    const workflowHooks = ['contextOf', 'startActivation', 'onWorkflow', 'onWorkflowCounts', 'onTicksSkipped'] as const;
    for (const name of [...handlerHooks, ...workflowHooks]) Reflect.set(wrapper, name, inner[name]?.bind(inner));
    return wrapper;
  }

  it.each([
    { kind: 'spy observers', create: spyObservers },
    { kind: 'a wrapper that inherits from openTelemetry()', create: inheritedWrapper },
  ])('loses no message, hook or log line with $kind', async ({ create }) => {
    const shop = new Shop();
    const calls: string[] = [];
    const onError = [{ errorClass: RangeError, outcome: poison }];
    const plugin: Plugin = {
      name: 'tracker',
      aroundPublish: (request, next) => next(request),
      onDeadLettered: () => (calls.push('letter'), decline()),
      onWorkflowStatus: ({ status }) => void calls.push(status),
    };
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      async run(flow) {
        flow.log.info('ordering');
        await flow.publish(orders, 'A');
      },
    });
    const handlers = [defineHandler({ ...source, onError, handle: decline })];
    const runtime = await shop.start({ handlers, telemetry: create(), plugins: [plugin] });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [order] });

    await Promise.all([workflows.start(order, { id: 'A', input: null }), shop.world.clock.advanceBy(minutes(1))]);

    const errors = shop.world.log.filter(({ level }) => level === 'error').map(({ message }) => message);
    expect(calls.toSorted()).toEqual(['completed', 'letter']);
    expect(errors).toEqual(['delivery dead-lettered', 'plugin hook failed']);
    expect(shop.ordersOfLines('ordering')).toHaveLength(1);
  });
});
