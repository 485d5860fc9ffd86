import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  ConfigurationError,
  PulseworkError,
  Runtime,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  success,
  topic,
  type HandlerClass,
  type HandlerDefinition,
  type Plugin,
  type RuntimeOptions,
} from '../../../src/index.js';
import { Handler, Subscribe } from '../../../decorators/index.js';
import { embedded } from '../../../src/embedded.js';
import { FakeClock } from '../../../src/testing.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { transportWith } from '../../support/fakes/transport-with.js';

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

const orders = topic('orders', { payload: z.object({ id: z.string() }) });
const handler = (name: string, over: object = {}): HandlerDefinition =>
  defineHandler({ name, source: orders, subscription: name, handle: () => success(), ...over });

async function problemsOf(options: Partial<RuntimeOptions>): Promise<readonly string[]> {
  const error = await Runtime.start({ transport: embedded({ broker: world.broker }), handlers: [], ...options }).catch(
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(ConfigurationError);
  return (error as ConfigurationError).problems;
}

describe('option validation at start', () => {
  it('reports features that the transport lacks', async () => {
    const transport = transportWith(embedded({ broker: world.broker }), { capabilities: new Set() });
    expect(await problemsOf({ transport, handlers: [handler('h', { source: { pattern: /x/ } })] })).toEqual([
      'handler "h": the embedded transport cannot subscribe by pattern; list the topics',
    ]);
  });

  it('reports all problems together, each with option, value and remedy', async () => {
    const problems = await problemsOf({
      namespace: 'acme',
      drainDeadlineMs: -1,
      handlers: [
        handler('a', { concurrency: -1, conccurency: 3, timeoutMs: NaN, redelivery: { maxDeliveries: 0, backof: 1 } }),
        handler('b', {
          type: 'exclusiv',
          initialPosition: 'newest',
          maxHeld: 1.5,
          onError: [() => success()],
          publishes: ['receipts'],
        }),
        handler('c', { ordering: 'key' }),
        handler('d', { ordering: 'partition', type: 'key-shared', abandonAfterMs: 5 }),
        handler('e', { source: undefined, subscription: '' }),
        handler('f', { source: [] }),
        handler('g', { source: 'a/b' }),
        handler('h', { source: { pattern: /a\/b/ } }),
        handler('i', { source: orders, payload: z.string() }),
      ],
    });
    expect(problems).toEqual([
      'runtime: "namespace" must be "tenant/namespace", got "acme"',
      'runtime: "drainDeadlineMs" must be a duration of 0 ms or more (in milliseconds), got -1',
      'handler "a": unknown option "conccurency", did you mean "concurrency"?',
      'handler "a": "concurrency" must be a positive integer, got -1',
      'handler "a": unknown option "redelivery.backof", did you mean "backoff"?',
      'handler "a": "redelivery.maxDeliveries" must be a positive integer, got 0',
      'handler "a": "timeoutMs" must be a duration of at least 1 ms (in milliseconds), got NaN',
      'handler "b": "type" must be one of exclusive, failover, shared, key-shared, broadcast, got "exclusiv"',
      'handler "b": "initialPosition" must be one of earliest, latest, got "newest"',
      'handler "b": "maxHeld" must be a positive integer, got 1.5',
      'handler "b": "onError" must contain results of on(ErrorClass, outcome), item 0 is a function',
      'handler "b": "publishes" must contain topics created with topic(), item 0 is "receipts"',
      'handler "c": "ordering: key" cannot be guaranteed on a shared subscription, which spreads a key over consumers; use type "key-shared"',
      'handler "d": "abandonAfterMs" requires "timeoutMs"',
      'handler "d": "ordering: partition" cannot be guaranteed on a key-shared subscription, which spreads a partition over consumers; use type "failover"',
      'handler "e": "source" is missing; it must be a topic(), an array of topics, a topic name or { pattern }',
      'handler "e": "subscription" must be a non-empty string, got ""',
      'handler "f": the array of source topics is empty; add at least one topic',
      'handler "g": topic name "a/b" is not valid: use "topic", "tenant/namespace/topic" or "persistent://tenant/namespace/topic"',
      'handler "h": its pattern must be like "orders-.*", "tenant/namespace/orders-.*" or "persistent://tenant/namespace/orders-.*", got "/a\\\\/b/"',
      'handler "i": "payload" and "codec" only apply to a topic name or pattern; set them in topic() instead',
    ]);
  });

  it('names two handlers that share a topic and subscription', async () => {
    const problems = await problemsOf({
      handlers: [handler('a', { subscription: 's' }), handler('b', { subscription: 's' })],
    });
    expect(problems).toEqual([
      'handlers "a" and "b" both use subscription "s" on persistent://public/default/orders; to divide its messages by type, make them routes of one handler with "when", or give one another subscription name if both need every message',
    ]);
  });

  it('rejects a dead letter topic that its own handler consumes', async () => {
    const problems = await problemsOf({ handlers: [handler('a', { deadLetterTopic: 'orders' })] });
    expect(problems[0]).toContain('failed messages would loop forever');
  });

  it('reports a missing transport and an unknown option', async () => {
    const problems = await problemsOf({ transport: undefined as never, handelrs: [], handlers: [] } as never);
    expect(problems).toEqual([
      'runtime: "transport" is missing; it must be a transport such as embedded()',
      'runtime: unknown option "handelrs", did you mean "handlers"?',
    ]);
  });

  it("reports a handler's missing required fields", async () => {
    const problems = await problemsOf({
      handlers: [
        defineHandler({ name: 'a', source: orders, subscription: 'a' } as never),
        defineHandler({ name: 'b', source: orders, subscription: 'b', handle: undefined } as never),
        defineHandler({ name: 'c', source: orders, subscription: 'c', batch: {} } as never),
        defineHandler({ name: 'd', source: orders, subscription: 'd', handler: () => success() } as never),
        defineHandler({ name: 'e', source: orders, subscription: 'e', handle: 'charge' } as never),
        defineHandler({} as never),
        defineHandler({ name: ' ', source: 5, subscription: 5, handle: () => success() } as never),
      ],
    });
    expect(problems).toEqual([
      'handler "a": "handle" is missing; it must be a function',
      'handler "b": "handle" is missing; it must be a function',
      'handler "c": "handle" is missing; it must be a function',
      'handler "d": "handle" is missing; it must be a function',
      'handler "d": unknown option "handler", did you mean "handle"?',
      'handler "e": "handle" must be a function, got "charge"',
      'a handler without a name: "source" is missing; it must be a topic(), an array of topics, a topic name or { pattern }',
      'a handler without a name: "name" is missing; it must be a non-empty string',
      'a handler without a name: "handle" is missing; it must be a function',
      'a handler without a name: "subscription" is missing; it must be the subscription\'s name',
      'a handler without a name: "subscription" must be a non-empty string, got 5',
      'a handler without a name: "name" must be a non-empty string, got " "',
      'a handler without a name: its source must be a topic(), an array of topics, a topic name or { pattern }, got 5',
    ]);
  });

  it('suggests the fix for a pattern that is not a RegExp and for a misplaced redelivery option', async () => {
    const handlers = [
      handler('a', { source: { pattern: 'orders-.*' } }),
      handler('b', { source: /orders-.+/ }),
      handler('c', { maxDeliveries: 3, backoff: 5 }),
    ];
    expect(await problemsOf({ handlers })).toEqual([
      'handler "a": its pattern must be a RegExp such as /orders-.+/, got "orders-.*"',
      'handler "b": its source must be a topic(), an array of topics, a topic name or { pattern }; write { pattern: /orders-.+/ }',
      'handler "c": "maxDeliveries" belongs to "redelivery"; write redelivery: { maxDeliveries }',
      'handler "c": "backoff" belongs to "redelivery"; write redelivery: { backoff }',
    ]);
  });

  it('lists all known options, including required ones, for an unknown option', async () => {
    class Colourful {
      @Subscribe(orders, { colour: 'red' } as never)
      handle() {
        return success();
      }
    }
    Handler({ subscription: 's' })(Colourful);
    const [ofFunction = '', ofMethod = ''] = await problemsOf({
      handlers: [handler('a', { colour: 'red' }), Colourful],
    });
    expect(ofFunction).toMatch(/known options are name, source, subscription, handle, batch, payload, codec, type, /);
    expect(ofMethod).toMatch(/"colour", known options are subscription, batch, payload, codec, type, /);
  });

  it('rejects null required options and a missing options object', async () => {
    expect(await problemsOf({ transport: null as never, handlers: {} as never })).toEqual([
      'runtime: "transport" must have the methods subscribe, publisher, close (e.g. embedded()), got null',
      'runtime: "handlers" must be an array of handler classes and results of defineHandler(), got an object',
    ]);
    await expect(Runtime.start(null as never)).rejects.toThrow('runtime: "options" must be an object, got null');
    await expect(Runtime.start({} as never)).rejects.toThrow(ConfigurationError);
    expect(() => defineHandler(undefined as never)).toThrow(
      'defineHandler: "options" must be an object such as { name, source, subscription, handle }, got undefined',
    );
  });

  it('suggests the intended form of a mistyped option', async () => {
    const problems = await problemsOf({
      handlers: [
        handler('a', { batch: true, redelivery: 5 }),
        handler('b', { redelivery: { backoff: 500 }, outage: ['db'], source: [orders, 'receipts'] }),
        handler('c', { redelivery: { backoff: [1, 2] }, onDeadLetterRefused: { fallback: 'x' } }),
      ],
    });
    expect(problems).toEqual([
      'handler "a": "batch" must be an object such as {} (all defaults), got true',
      'handler "a": "redelivery" must be an object such as { maxDeliveries, backoff }, got 5',
      'handler "b": source topics must be created with topic(), item 1 is "receipts"',
      'handler "b": "redelivery.backoff" must be a function such as fixedBackoff(500), got 500',
      'handler "b": "outage[0]" must be an object such as { dependency, errors }, got "db"',
      'handler "c": "redelivery.backoff" must be a function such as steppedBackoff([1, 2]), got an array of 2',
      'handler "c": unknown option "onDeadLetterRefused.fallback", known options are fallbackTopic',
      'handler "c": "onDeadLetterRefused" must be "hold", { fallbackTopic } or a function, got an object',
    ]);
  });

  it('rejects an idempotent() created for a different topic than the handler consumes', async () => {
    const store = memoryIdempotencyStore();
    const guard = idempotent(orders, { key: ({ payload }) => payload.id, scope: 'orders', store, ttlMs: 1_000 });
    const problems = await problemsOf({
      handlers: [
        handler('a', { idempotent: guard }),
        handler('b', { source: [orders, topic('receipts')], idempotent: guard }),
      ],
    });
    expect(problems).toEqual([
      'handler "b": "idempotent" was created for orders, but the handler also consumes receipts',
    ]);
  });

  it('names classes with missing decorators and gives the remedy', async () => {
    class Bare {}
    class Half {
      @Subscribe(orders)
      handle() {
        return success();
      }
    }
    @Handler({ subscription: 's' })
    class Empty {}
    const problems = await problemsOf({ handlers: [Bare, Half, Empty, 5 as unknown as HandlerClass] });
    expect(problems).toEqual([
      'class Bare: it has no decorators; put @Handler on it and @Subscribe on its methods',
      'class Half: its methods have @Subscribe but the class has no @Handler; put @Handler({ subscription }) on the class',
      'class Empty: no method has @Subscribe; add it to at least one method',
      '"handlers" must contain handler classes or results of defineHandler(), item 3 is 5',
    ]);
  });

  it('rejects a class with constructor arguments but no resolver, and an instance in place of a class', async () => {
    @Handler({ subscription: 's' })
    class NeedsGateway {
      constructor(readonly gateway: object) {}
      @Subscribe(orders)
      handle() {
        return success();
      }
    }
    const problems = await problemsOf({ handlers: [NeedsGateway, new NeedsGateway({}) as unknown as HandlerClass] });
    expect(problems).toEqual([
      'class NeedsGateway: its constructor takes 1 argument; create the instance with the "resolve" option, e.g. (C) => new C(...) or inversifyResolver(container)',
      '"handlers" must contain handler classes or results of defineHandler(), item 1 is an instance of NeedsGateway; pass the class and create its instance in "resolve"',
    ]);
  });

  it("rejects a clock that differs from the transport's", async () => {
    const problems = await problemsOf({ handlers: [handler('h')], clock: new FakeClock() });
    expect(problems).toEqual([
      'runtime: "clock" differs from the transport\'s clock, so delays would never end; remove the option',
    ]);
  });

  it('rejects an invalid logger, telemetry, resolver and plugins', async () => {
    const problems = await problemsOf({
      handlers: [handler('h')],
      logger: {} as never,
      telemetry: 5 as never,
      resolve: 'x' as never,
      plugins: [null as never, { name: 'p', onSettld: () => undefined } as Plugin],
    });
    expect(problems).toEqual([
      'runtime: "logger" must have the methods debug, info, warn, error (e.g. consoleLogger()), got an object',
      'runtime: "telemetry" must have at least one of the methods onStart, startRun, startBatch, startPublish, onSettled, contextOf, startActivation, onWorkflow, onWorkflowCounts, onDrain, onClose (e.g. openTelemetry()), got 5',
      'runtime: "resolve" must have the methods resolve (or a function), got "x"',
      '"plugins" must contain plugin objects, item 0 is null',
      'plugin "p": unknown option "onSettld", did you mean "onSettled"?',
    ]);
  });

  it('rejects duplicate plugin names and missing or circular dependencies', async () => {
    const plugins: Plugin[] = [
      { name: 'a', after: ['b'] },
      { name: 'b', after: ['a'] },
      { name: 'c', after: ['nobody'] },
      { name: 'c' },
    ];
    const problems = await problemsOf({ handlers: [handler('h')], plugins });
    expect(problems).toEqual([
      'two plugins are named "c"; names must be unique',
      'plugins have a circular "after" dependency: a after b after a',
      'plugin "c" must run after "nobody", which is not in "plugins"',
    ]);
  });
});

describe('Runtime.start', () => {
  it('names the handler whose subscription is busy, and closes the subscriptions already opened', async () => {
    await world.start({
      handlers: [handler('owner', { source: topic('taken'), subscription: 's', type: 'exclusive' })],
    });
    const starting = world.start({
      handlers: [handler('first'), handler('second', { source: topic('taken'), subscription: 's', type: 'exclusive' })],
    });
    await expect(starting).rejects.toMatchObject({
      code: 'START_FAILED',
      message: expect.stringMatching(/^handler "second" cannot start: subscription "s"/),
    });
    expect(world.broker.stats('orders').subscriptions.get('first')?.consumers).toEqual([]);
  });

  it("fails if a plugin's onStart throws", async () => {
    const starting = world.start({
      handlers: [handler('first')],
      plugins: [{ name: 'p', onStart: () => Promise.reject(new Error('no licence')) }],
    });
    await expect(starting).rejects.toMatchObject({ code: 'START_FAILED', message: 'plugin "p": no licence' });
    expect(world.broker.stats('orders').subscriptions.get('first')?.consumers).toEqual([]);
  });

  it('names the class whose constructor throws', async () => {
    @Handler({ subscription: 's' })
    class Broken {
      constructor() {
        throw new Error('no database');
      }
      @Subscribe(orders)
      handle() {
        return success();
      }
    }
    await expect(world.start({ handlers: [Broken] })).rejects.toMatchObject({
      code: 'START_FAILED',
      message: 'class Broken could not be resolved: no database',
    });
  });

  it('applies the topic name mapping first and then the namespace', async () => {
    const runtime = await world.start({
      handlers: [
        handler('h', { source: topic('orders'), publishes: [topic('receipts'), topic('persistent://a/b/full')] }),
      ],
      namespace: 'acme/prod',
      topics: (name) => (name === 'orders' ? 'orders-eu' : name),
    });
    expect(runtime.topology).toEqual([
      {
        handler: 'h',
        subscription: 'h',
        type: 'shared',
        from: ['persistent://acme/prod/orders-eu'],
        to: ['persistent://acme/prod/receipts', 'persistent://a/b/full'],
        retryLetters: [],
        deadLetters: ['persistent://acme/prod/orders-eu-h-DLQ'],
      },
    ]);
  });

  it('subscribes at the earliest message by default', async () => {
    await world.publish('orders', { id: 'before' });
    const seen: string[] = [];
    await world.start({
      handlers: [handler('h', { handle: (d: { payload: { id: string } }) => (seen.push(d.payload.id), success()) })],
    });
    await world.clock.advanceBy(0);
    expect(seen).toEqual(['before']);
  });
});

describe('invalid runtime calls', () => {
  it('a publish on a closed runtime fails with the current state', async () => {
    const runtime = await world.start({ handlers: [handler('h')] });
    await world.drain(runtime);
    await expect(runtime.publisher(orders).publish({ id: 'x' })).rejects.toThrow(
      'runtime is closed; publish() requires it to be running or draining',
    );
  });

  it('looking up an unknown subscription throws an error that names it', async () => {
    const runtime = await world.start({ handlers: [handler('h')] });
    const lookUp = () => runtime.subscription('unknown', 'orders');
    expect(lookUp).toThrow(PulseworkError);
    expect(lookUp).toThrow('no handler has subscription "unknown" on topic persistent://public/default/orders');
  });
});
