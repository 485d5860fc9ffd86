// A token that `redact` lists reaches no log line, span, status report or health answer, wherever its error arises.
import 'reflect-metadata';
import { inspect } from 'node:util';
import { Inject, Module, Scope, type Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container, inject, postConstruct } from 'inversify';
import {
  RuntimeRef,
  brokerMessageKey,
  defineHandler,
  dependencyDown,
  effects,
  hours,
  idempotent,
  memoryIdempotencyStore,
  on,
  poison,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
  type Topic,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { healthEndpoint } from 'pulsework/plugins';
import { memoryOutbox } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  startOn,
  stepFailure,
  workflowEvents,
  type ExtendedFlow,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { sleep } from '../../../src/core/base/async/waits.js';
import { STATUS_TOPIC } from '../../../src/handlers/status/status-messages.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { World } from '../../support/fixtures/runtime-world.js';

const TOKEN = 'made-up-token';
const redact = [/Bearer \S+/];
/** Long enough for a stall, and for its first summary. */
const OBSERVED_MS = seconds(80);

const orders = topic<string>('orders');
const invoices = topic<string>('invoices');
const charges = topic<string>('charges');

class BankError extends Error {
  readonly detail = `sent Bearer ${TOKEN}`;
}

class WorldWithTransactions extends World {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

let world: World;
let throwCount: number;
let hasOrder: boolean;

beforeEach(() => {
  world = new WorldWithTransactions();
  throwCount = 0;
  hasOrder = false;
});

function bankError(): BankError {
  throwCount += 1;
  return new BankError(`the bank rejected Bearer ${TOKEN}`, { cause: new Error(`invalid Bearer ${TOKEN}`) });
}

function fail(): never {
  throw bankError();
}

/** Only an outage rule reports an error that follows a timeout, so the second attempt fails in time. */
async function failLate(): Promise<never> {
  if (throwCount !== 1) await sleep(world.clock, 1_500);
  return fail();
}

/** Zod would also leave an unhandled rejection. */
const failingSchema = {
  '~standard': { version: 1, vendor: 'test', validate: async (): Promise<{ value: string }> => fail() },
} as const;
const failingCodec = { name: 'failing', encode: fail, decode: fail };
const validatedInvoices = topic('invoices', { payload: failingSchema });
const publishHook: Plugin = {
  name: 'blobs',
  aroundPublish: (request, next) => (request.topic.endsWith('/invoices') ? fail() : next(request)),
};
const creationHook: Plugin = { name: 'tenants', onCreate: fail };
const sendInvoice = (): Outcome => success(invoices.message('I-1'));

async function whileTimePasses<T>(work: Promise<T>): Promise<T> {
  const state = { hasEnded: false };
  void Promise.allSettled([work]).then(() => (state.hasEnded = true));
  while (!state.hasEnded) await world.clock.advanceBy(100);
  return work;
}

/** Sends one order to the application, and returns everything that it shows to an operator. */
async function observe(config: PulseworkConfig): Promise<Readonly<Record<string, string>>> {
  const sdk = new OtelSdk();
  sdk.register();
  onTestFinished(() => OtelSdk.unregister());
  const endpoint = healthEndpoint({ port: 0 });
  const plugins = [...(config.plugins ?? []), endpoint];
  const observed = { ...config, plugins, status: true, logger: world.logger, telemetry: openTelemetry() };
  const transport = embedded({ broker: world.broker });
  const { runtime } = await whileTimePasses(startApplication(observed, transport));
  const health: unknown[] = [];
  hasOrder = true;
  await world.publish('orders', 'A-1', { properties: { type: 'placed' } });
  for (let ms = 0; ms < OBSERVED_MS; ms += seconds(8)) {
    await world.clock.advanceBy(seconds(8));
    health.push(runtime.health(), runtime.stalls(), runtime.outboxHealth());
  }
  const readiness = await (await fetch(`http://127.0.0.1:${endpoint.address?.port}/readyz`)).text();
  const reports = await world.read(STATUS_TOPIC);
  await whileTimePasses(runtime.close());
  expect(reports).not.toEqual([]);
  return {
    log: show(world.log),
    spans: show(sdk.spans.map(({ name, status, attributes, events }) => ({ name, status, attributes, events }))),
    status: reports.map(({ payload }) => Buffer.from(payload ?? []).toString()).join('\n'),
    health: show(health),
    readiness,
  };
}

function show(value: unknown): string {
  return inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null });
}

function expectNoToken(shown: Readonly<Record<string, string>>): void {
  expect(throwCount).toBeGreaterThan(0);
  const leaks = Object.entries(shown).flatMap(([output, text]) =>
    text.split('\n').flatMap((line) => (line.includes(TOKEN) ? `${output}: ${line.trim().slice(0, 200)}` : [])),
  );
  expect([...new Set(leaks)]).toEqual([]);
  expect(shown['log']).toContain('[redacted]');
}

type Rules = Pick<HandlerOptions, 'outage' | 'onError' | 'redelivery'>;

const RULES: Readonly<Record<string, Rules>> = {
  'no rule': { redelivery: { maxDeliveries: 2 } },
  'an outage rule': { outage: [{ dependency: 'bank', errors: [BankError] }] },
  'an onError rule': { onError: [on(BankError, (error) => dependencyDown('bank', { reason: error }))] },
};

describe.each(Object.entries(RULES))('in a handler with %s', (_, rules) => {
  const options = { subscription: 'billing', redact, ...rules };
  const identity = { name: 'bill', source: orders, ...options };

  function billing(handle: () => Outcome | Promise<Outcome>, more: HandlerOptions = {}): PulseworkConfig {
    return { handlers: [defineHandler({ ...identity, ...more, handle })] };
  }

  function reading(source: Topic<string>): PulseworkConfig {
    return { handlers: [defineHandler({ ...identity, source, handle: () => success() })] };
  }

  function withOutbox(plugin: Plugin): PulseworkConfig {
    const outbox = memoryOutbox({ clock: world.clock });
    const addInvoice = (): Outcome => {
      const tx = outbox.begin();
      outbox.add(tx, invoices.message('I-1'));
      tx.commit();
      return success();
    };
    return { ...billing(addInvoice), outbox, plugins: [plugin] };
  }

  function withPublisher(to: Topic<string>, plugins: readonly Plugin[]): PulseworkConfig {
    const runtime = new RuntimeRef();
    const publish = async (): Promise<Outcome> => {
      await runtime.publisher(to).publish('I-1');
      return success();
    };
    return { ...billing(publish), plugins, references: [runtime] };
  }

  function scopedClass(): new (bank: unknown) => object {
    @Handler(options)
    class Billing {
      constructor(@inject('bank') @Inject('bank') readonly bank: unknown) {}

      @Subscribe(orders)
      charge(): Outcome {
        return success();
      }
    }
    return Billing;
  }

  function withInversify(bind: (container: Container) => void): PulseworkConfig {
    const container = new Container();
    const Billing = scopedClass();
    container.bind(Billing).toSelf().inRequestScope();
    bind(container);
    return { handlers: [Billing], resolve: inversifyResolver(container) };
  }

  class FailsInConstructor {
    readonly connection: unknown = fail();
  }

  class FailsAfterConstruction {
    @postConstruct()
    async connect(): Promise<void> {
      fail();
    }
  }

  class FailsInDisposal {
    [Symbol.dispose](): void {
      fail();
    }
  }

  const remembered = (key = (): string => 'A-1'): HandlerOptions => ({
    idempotent: idempotent({ scope: 'once', store: memoryIdempotencyStore(), key, ttlMs: hours(1) }),
  });
  const poisoned = (): Outcome => poison('unknown order');

  const places: Readonly<Record<string, () => PulseworkConfig>> = {
    'the handler': () => billing(fail),
    'a batch handler': () => ({ handlers: [defineHandler({ ...identity, batch: { maxMessages: 2 }, handle: fail })] }),
    'a routed method': () => {
      @Handler(options)
      class Billing {
        @Subscribe(orders, { whenProperty: { type: 'placed' } })
        charge(): Outcome {
          return fail();
        }
      }
      return { handlers: [Billing] };
    },
    'an idempotent handler': () => billing(fail, remembered()),
    'a handler with effects': () => {
      const store = memoryOutbox({ clock: world.clock }).effects();
      return {
        handlers: [
          defineHandler({
            ...identity,
            effects: effects({ key: brokerMessageKey, scope: 'inbox', store, ttlMs: hours(1) }),
            handle: fail,
          }),
        ],
      };
    },
    'the handler after its timeout': () => billing(failLate, { timeoutMs: 1_000 }),
    'fairness.by': () => billing(() => success(), { fairness: { by: fail, maxConcurrent: 1 } }),
    'the idempotency key': () => billing(() => success(), remembered(fail)),
    'decoding a payload': () => reading(topic<string>('orders', { codec: failingCodec })),
    'encoding an output': () =>
      billing(() => success(topic<string>('invoices', { codec: failingCodec }).message('I-1'))),
    'the validator of the input': () => reading(topic('orders', { payload: failingSchema })),
    'the validator of an output': () => billing(() => success(validatedInvoices.message('I-1'))),
    'the validator of a publisher': () => withPublisher(validatedInvoices, []),
    onReceive: () => ({ ...billing(() => success()), plugins: [{ name: 'blobs', onReceive: fail }] }),
    aroundHandler: () => ({ ...billing(() => success()), plugins: [{ name: 'tenants', aroundHandler: fail }] }),
    'onCreate for an output': () => ({ ...billing(sendInvoice), plugins: [creationHook] }),
    'onCreate with idempotent': () => ({ ...billing(sendInvoice, remembered()), plugins: [creationHook] }),
    'onCreate in outbox.add': () => withOutbox(creationHook),
    'aroundPublish for an output': () => ({ ...billing(sendInvoice), plugins: [publishHook] }),
    'aroundPublish with idempotent': () => ({ ...billing(sendInvoice, remembered()), plugins: [publishHook] }),
    'aroundPublish with transactional': () => ({
      ...billing(sendInvoice, { transactional: true }),
      plugins: [publishHook],
    }),
    'aroundPublish for a publisher': () => withPublisher(invoices, [publishHook]),
    'aroundPublish in the outbox relay': () => withOutbox(publishHook),
    onSettled: () => ({ ...billing(() => success()), plugins: [{ name: 'audit', onSettled: fail }] }),
    onDeadLettered: () => ({ ...billing(poisoned), plugins: [{ name: 'audit', onDeadLettered: fail }] }),
    'onDrain and onClose': () => ({
      ...billing(() => success()),
      plugins: [{ name: 'audit', onDrain: fail, onClose: fail }],
    }),
    'an Inversify constructor': () => withInversify((all) => all.bind('bank').to(FailsInConstructor).inRequestScope()),
    'an Inversify factory': () =>
      withInversify((all) =>
        all
          .bind('bank')
          .toDynamicValue(async () => fail())
          .inRequestScope(),
      ),
    '@postConstruct': () => withInversify((all) => all.bind('bank').to(FailsAfterConstruction).inRequestScope()),
    'a singleton of a scoped class': () =>
      withInversify((all) => all.bind('bank').to(FailsAfterConstruction).inSingletonScope()),
    'the disposal of a service': () => withInversify((all) => all.bind('bank').to(FailsInDisposal).inRequestScope()),
  };

  it.each(Object.entries(places))('an error from %s is redacted', async (_place, createConfig) => {
    expectNoToken(await observe(createConfig()));
  });

  it.each<[string, Provider]>([
    ['constructor', { provide: 'bank', scope: Scope.REQUEST, useClass: FailsInConstructor }],
    ['factory', { provide: 'bank', scope: Scope.REQUEST, useFactory: async () => fail() }],
    ['disposer', { provide: 'bank', scope: Scope.REQUEST, useClass: FailsInDisposal }],
  ])('an error from a NestJS %s is redacted', async (_place, bank) => {
    const transport = embedded({ broker: world.broker });
    @Module({
      imports: [PulseworkModule.forRoot({ transport, logger: world.logger })],
      providers: [scopedClass(), bank],
    })
    class App {}
    await world.publish('orders', 'A-1');
    const app = await whileTimePasses(NestFactory.createApplicationContext(App, { logger: false }));
    await world.clock.advanceBy(OBSERVED_MS);
    await whileTimePasses(app.close());

    expectNoToken({ log: show(world.log) });
  });
});

describe('in a workflow', () => {
  type Code = (flow: ExtendedFlow) => Promise<unknown>;

  const done: Code = async () => 'done';
  const policy = { redelivery: { maxDeliveries: 2 } };
  const trigger = startOn(orders, { id: ({ payload }) => payload });
  const declaration = { version: 1, input: z.string(), triggers: [trigger] };

  function running(run: Code, more: Partial<Pick<typeof declaration, 'triggers'>> = {}): PulseworkConfig {
    return withDefinitions(defineWorkflow({ name: 'order', ...declaration, ...more, run }));
  }

  function withDefinitions(...definitions: WorkflowsOptions['definitions']): PulseworkConfig {
    return { workflows: { store: memoryWorkflowStore(), definitions, redact } };
  }

  function withService(handle: (delivery: Delivery<string>) => Outcome): PulseworkConfig {
    const service = { name: 'charge', source: charges, subscription: 'payments', redact, ...policy, handle };
    return {
      ...running((flow) => flow.step('charge', { topic: charges, input: 'A-1' }, policy)),
      handlers: [defineHandler({ ...service, publishes: [workflowEvents('order')] })],
    };
  }

  const publish: Code = (flow) => flow.publish(invoices, 'I-1');
  const keep = (bytes: Uint8Array): Uint8Array => bytes;

  const places: Readonly<Record<string, () => PulseworkConfig>> = {
    'the workflow method': () => running(async () => fail()),
    'a step': () => running((flow) => flow.step('charge', fail, policy)),
    'a step that reports an outage': () =>
      running((flow) => flow.step('charge', () => dependencyDown('bank', { reason: bankError() }))),
    'an item of a map': () => running((flow) => flow.map('charge', ['A-1'], fail, policy)),
    'a transactional step': () =>
      running((flow) =>
        flow.step('debit', fail, { ...policy, effects: memoryOutbox({ clock: world.clock }).effects() }),
      ),
    'a compensation': () =>
      running(async (flow) => {
        await flow.step('charge', () => 'paid', { compensate: { run: fail, ...policy } });
        throw flow.failure('out of stock');
      }),
    'a step after its timeout': () => running((flow) => flow.step('charge', failLate, { ...policy, timeoutMs: 1_000 })),
    "a trigger's id": () => running(done, { triggers: [startOn(orders, { id: fail })] }),
    "a trigger's onReceive": () => ({ ...running(done), plugins: [{ name: 'blobs', onReceive: fail }] }),
    "a trigger's onCreate": () => ({ ...running(done), plugins: [creationHook] }),
    'the validator of the input': () =>
      withDefinitions(defineWorkflow({ name: 'order', ...declaration, input: failingSchema, run: done })),
    'encoding with workflowCodec': () => ({ ...running(done), workflowCodec: { encode: fail, decode: keep } }),
    'decoding with workflowCodec': () => ({ ...running(done), workflowCodec: { encode: keep, decode: fail } }),
    'aroundPublish for flow.publish': () => ({ ...running(publish), plugins: [publishHook] }),
    'onCreate for flow.publish': () => ({
      ...running(publish),
      plugins: [{ name: 'tenants', onCreate: ({ kind }) => (kind === 'message' ? fail() : undefined) }],
    }),
    "the class's resolver": () => {
      @Workflow('order', declaration)
      class Order {
        async run(): Promise<void> {}
      }
      // The start resolves the class before the order is published.
      const resolve = (): object => (hasOrder ? fail() : new Order());
      return { ...withDefinitions(Order), resolve };
    },
    'a remote step that throws': () => withService(fail),
    'a remote step that returns stepFailure': () => withService((delivery) => stepFailure(delivery, bankError())),
    onWorkflowStatus: () => ({ ...running(done), plugins: [{ name: 'audit', onWorkflowStatus: fail }] }),
  };

  it.each(Object.entries(places))('an error from %s is redacted', async (_place, createConfig) => {
    expectNoToken(await observe(createConfig()));
  });
});

describe('the option of one handler', () => {
  const stalled = (more: HandlerOptions = {}) => [
    defineHandler({
      name: 'bill',
      source: orders,
      subscription: 'billing',
      outage: [{ dependency: 'bank', errors: [BankError] }],
      handle: sendInvoice,
      ...more,
    }),
  ];

  it('does not hide the errors of another handler', async () => {
    const hidden = { name: 'private', source: 'patients', subscription: 'care', redact: () => '[hidden]' };
    const handlers = [defineHandler({ ...hidden, handle: () => success() }), ...stalled()];
    const { log, health } = await observe({ handlers, plugins: [publishHook] });

    expect(log).toContain('progress is still stalled');
    expect(health).toContain(TOKEN);
    expect(`${log}${health}`).not.toContain('[hidden]');
  });

  it('applies only once to its log lines', async () => {
    const handlers = stalled({ redact: (text) => text.replaceAll('Bearer', 'Bearer!') });
    const { log } = await observe({ handlers, plugins: [publishHook] });

    expect(log).toContain('Bearer!');
    expect(log).not.toContain('Bearer!!');
  });
});

it('the option of the workflows applies to a line that belongs to no handler or workflow', async () => {
  const idle = defineWorkflow({ name: 'idle', version: 1, input: z.null(), run: async () => undefined });
  const workflows = { store: memoryWorkflowStore(), definitions: [idle], redact };

  expectNoToken(await observe({ workflows, plugins: [{ name: 'audit', onClose: fail }] }));
});
