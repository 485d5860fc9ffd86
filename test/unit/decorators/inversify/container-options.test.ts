// A handler class without a binding behaves as if the user had bound it.
import 'reflect-metadata';
import { Container, inject, injectable, multiInject, named, preDestroy, tagged } from 'inversify';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Handler, Subscribe } from '../../../../decorators/index.js';
import { DELIVERY, inversifyResolver } from '../../../../decorators/inversify.js';
import { minutes, RuntimeRef, success, topic, type Delivery, type HandlerClass } from '../../../../src/index.js';
import { testRuntime } from '../../../../src/testing.js';
import { orders, billing, billingWithBank, startAndSetReference } from './inversify-billing.js';

async function handleTwoOrders(handlerClass: HandlerClass, container: Container) {
  const kit = await testRuntime({ handlers: [handlerClass], resolve: inversifyResolver(container) });
  onTestFinished(() => kit.close());
  for (const id of ['A', 'B']) await kit.publish(orders, id);
  await kit.settled();
  return kit;
}

it.each([
  ['Request', undefined, 2],
  [undefined, 'Request', 2],
  ['Singleton', 'Request', 1],
  [undefined, 'Singleton', 1],
  [undefined, undefined, 1],
] as const)(
  '@injectable(%s) with the default scope %s gives two messages %i instances',
  async (scope, defaultScope, count) => {
    const { Billing, calls } = billing();
    injectable(scope)(Billing);
    await handleTwoOrders(Billing, new Container({ defaultScope }));
    expect(new Set(calls).size).toBe(count);
  },
);

it.each([undefined, 'Request'] as const)(
  'autobind shares a singleton between the program and a handler with scope %s',
  async (scope) => {
    @injectable('Singleton')
    class Bank {
      constructor(@inject(RuntimeRef) readonly runtime: RuntimeRef) {}
    }
    const { Billing, calls } = billing(inject(Bank));
    injectable(scope)(Billing);
    const container = new Container({ autobind: true });
    const kit = await handleTwoOrders(Billing, container);

    expect(calls.map(({ service }) => service === container.get(Bank))).toEqual([true, true]);
    expect(await container.get(RuntimeRef).get()).toBe(kit.runtime);
  },
);

it.each(['plain', 'named', 'tagged', 'multiple', 'nested', 'fetched'] as const)(
  'messages wait for a failing singleton of a request-scoped handler, and use no attempt: %s',
  async (kind) => {
    const injections = {
      plain: [inject('db')],
      named: [inject('db'), named('main')],
      tagged: [inject('db'), tagged('role', 'main')],
      multiple: [multiInject('db')],
      nested: [inject('nested')],
      fetched: [inject('fetched')],
    };
    const { Billing, calls } = billing(...injections[kind]);
    injectable('Request')(Billing);
    const container = new Container();
    const database = { isDown: true, connections: 0 };
    const binding = container
      .bind('db')
      .toDynamicValue(async () => {
        if (database.isDown) throw new Error('connection refused');
        return ++database.connections;
      })
      .inSingletonScope();
    if (kind === 'named') binding.whenNamed('main');
    if (kind === 'tagged') binding.whenTagged('role', 'main');
    container
      .bind('nested')
      .toResolvedValue((db: unknown) => ({ db }), ['db'])
      .inSingletonScope();
    container
      .bind('fetched')
      .toDynamicValue((context) => context.getAsync('db'))
      .inSingletonScope();
    const kit = await testRuntime({ handlers: [Billing], resolve: inversifyResolver(container) });
    onTestFinished(() => kit.close());
    for (const id of ['A', 'B']) await kit.publish(orders, id);
    await kit.advanceBy(minutes(20));
    expect(kit.runtime.health()).toMatchObject([{ state: 'degraded', dependenciesDown: ['a singleton of Billing'] }]);
    database.isDown = false;
    await kit.advanceBy(minutes(5));

    expect(calls).toHaveLength(2);
    expect(database.connections).toBe(1);
    expect(kit.deadLetters(orders)).toEqual([]);
  },
);

it('a retry creates a failed singleton again if a request-scoped binding fetches it', async () => {
  const { Billing, calls } = billing(inject('session'));
  const container = new Container();
  const connect = vi.fn().mockRejectedValueOnce(new Error('connection refused')).mockResolvedValue('db');
  container.bind('db').toDynamicValue(connect).inSingletonScope();
  container
    .bind('session')
    .toDynamicValue((context) => context.getAsync('db'))
    .inRequestScope();
  await (await handleTwoOrders(Billing, container)).advanceBy(minutes(5));

  expect(calls).toHaveLength(2);
});

it('a singleton of a request-scoped handler can publish in @postConstruct', async () => {
  const { Billing, calls, container } = billingWithBank((runtime) => runtime.publisher(topic('audit')).publish('open'));
  const kit = await handleTwoOrders(Billing, container);

  expect(calls).toHaveLength(2);
  expect(kit.published('audit')).toMatchObject([{ payload: 'open' }]);
});

it('a singleton can await a reference that the program sets after the start', async () => {
  const application = billingWithBank((runtime) => runtime.get());
  const runtime = await startAndSetReference(application);
  await runtime.publisher(orders).publish('A');

  await expect.poll(() => application.calls).toHaveLength(1);
});

it('a singleton can read a variable that the program assigns after the start', async () => {
  const application = billingWithBank(() => runtime.publisher(topic('audit')).publish('open'));
  const runtime = await startAndSetReference(application);
  await runtime.publisher(orders).publish('A');

  await expect.poll(() => application.calls).toHaveLength(1);
});

it('a toFactory binding cannot read the delivery, and the binding that its error suggests can', async () => {
  const seen: string[] = [];
  @Handler({ subscription: 'billing' })
  class Billing {
    constructor(
      @inject('shared') readonly shared: () => unknown,
      @inject('own') readonly own: () => Delivery<string>,
    ) {}

    @Subscribe(orders)
    charge() {
      expect(this.shared).toThrow('toDynamicValue(...).inRequestScope()');
      seen.push(this.own().payload);
      return success();
    }
  }
  const container = new Container();
  container.bind<() => unknown>('shared').toFactory((context) => () => context.get(DELIVERY));
  container
    .bind('own')
    .toDynamicValue((context) => () => context.get(DELIVERY))
    .inRequestScope();
  await handleTwoOrders(Billing, container);

  expect(seen).toEqual(['A', 'B']);
});

it('@preDestroy can publish a last message', async () => {
  @Handler({ subscription: 'billing' })
  class Billing {
    constructor(@inject(RuntimeRef) readonly runtime: RuntimeRef) {}

    @Subscribe(orders)
    charge() {
      return success();
    }

    @preDestroy()
    async flush() {
      await this.runtime.publisher(topic('totals')).publish(2);
    }
  }
  const kit = await handleTwoOrders(Billing, new Container());
  await kit.runtime.drain();

  expect(kit.published('totals')).toMatchObject([{ payload: 2 }]);
});

it.each([
  { version: 6, missingMethod: 'register' },
  { version: 7, missingMethod: 'unbindAllAsync' },
])('a container without $missingMethod, as in Inversify $version, is refused', ({ missingMethod }) => {
  const container = new Proxy(new Container(), { has: (target, key) => key !== missingMethod && key in target });

  expect(() => inversifyResolver(container)).toThrow('needs Inversify 8; run "npm install inversify@8"');
});
