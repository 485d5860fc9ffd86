// Binding, resolving and deactivating handler classes in a real Inversify container.
import { Container, inject, injectable, preDestroy } from 'inversify';
import { ConfigurationError, PulseworkError, success, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import { expect, it } from 'vitest';

const GATEWAY = Symbol('PaymentGateway');
interface PaymentGateway {
  readonly name: string;
}

@injectable()
@Handler({ subscription: 'billing' })
class Billing {
  closed = 0;
  constructor(@inject(GATEWAY) readonly gateway: PaymentGateway) {}
  @Subscribe('orders')
  charge(): Outcome {
    return success();
  }
  @preDestroy()
  close(): void {
    this.closed += 1;
  }
}

function resolverFor(container: Container) {
  const resolver = inversifyResolver(container);
  if (typeof resolver === 'function') throw new Error('an object was expected');
  return {
    // oxlint-disable-next-line typescript/no-explicit-any -- as resolvers get classes
    resolve: async <T extends object>(handlerClass: new (...args: any[]) => T): Promise<T> =>
      (await resolver.resolve(handlerClass)) as T,
    close: async () => resolver.close?.(),
  };
}

function containerWithGateway(): Container {
  const container = new Container();
  container.bind<PaymentGateway>(GATEWAY).toConstantValue({ name: 'bank' });
  return container;
}

async function rejectionOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => undefined,
    (error: unknown) => error,
  );
}

it('inversifyResolver creates an unbound handler class with its dependencies', async () => {
  const billing = await resolverFor(containerWithGateway()).resolve(Billing);

  expect(billing).toBeInstanceOf(Billing);
  expect(billing.gateway.name).toBe('bank');
});

it('inversifyResolver awaits asynchronous dependencies', async () => {
  const container = new Container();
  container
    .bind<PaymentGateway>(GATEWAY)
    .toDynamicValue(async () => Promise.resolve({ name: 'late bank' }))
    .inSingletonScope();

  const billing = await resolverFor(container).resolve(Billing);

  expect(billing.gateway.name).toBe('late bank');
});

it('inversifyResolver resolves each class once', async () => {
  const resolver = resolverFor(containerWithGateway());

  const [first, second] = await Promise.all([resolver.resolve(Billing), resolver.resolve(Billing)]);

  expect(second).toBe(first);
});

it('inversifyResolver resolves a class once even if it is bound as transient', async () => {
  const container = containerWithGateway();
  container.bind(Billing).toSelf().inTransientScope();
  const resolver = resolverFor(container);

  expect(await resolver.resolve(Billing)).toBe(await resolver.resolve(Billing));
});

it("inversifyResolver uses the user's binding for a class", async () => {
  const container = containerWithGateway();
  const own = new Billing({ name: 'own' });
  container.bind(Billing).toConstantValue(own);

  expect(await resolverFor(container).resolve(Billing)).toBe(own);
});

it('inversifyResolver injects dependencies that are bound in a parent container', async () => {
  const resolver = resolverFor(new Container({ parent: containerWithGateway() }));

  expect((await resolver.resolve(Billing)).gateway.name).toBe('bank');
});

it("inversifyResolver binds nothing in the user's container", async () => {
  const container = containerWithGateway();
  await resolverFor(container).resolve(Billing);

  expect(container.isBound(Billing)).toBe(false);
});

it('inversifyResolver deactivates its instances on close', async () => {
  const resolver = resolverFor(containerWithGateway());
  const billing = await resolver.resolve(Billing);

  await resolver.close();

  expect(billing.closed).toBe(1);
});

it('inversifyResolver awaits asynchronous deactivation hooks', async () => {
  const ended: string[] = [];
  @injectable()
  class Slow {
    @preDestroy()
    async close(): Promise<void> {
      await Promise.resolve();
      ended.push('closed');
    }
  }
  const resolver = resolverFor(new Container());
  await resolver.resolve(Slow);

  await resolver.close();

  expect(ended).toEqual(['closed']);
});

it.each<[string, () => unknown]>([
  ['rejects', () => Promise.reject(new Error('cannot flush'))],
  [
    'throws',
    () => {
      throw new Error('cannot flush');
    },
  ],
])('inversifyResolver awaits the other deactivation hooks if one %s', async (_, fail) => {
  const events: string[] = [];
  @injectable()
  class Failing {
    @preDestroy()
    close(): unknown {
      events.push('failed');
      return fail();
    }
  }
  @injectable()
  class Slow {
    @preDestroy()
    async close(): Promise<void> {
      await new Promise((resolve) => setImmediate(resolve));
      events.push('flushed');
    }
  }
  const resolver = resolverFor(new Container());
  for (const handlerClass of [Failing, Slow]) await resolver.resolve(handlerClass);

  await expect(resolver.close()).rejects.toThrow('cannot flush');

  expect(events).toEqual(['failed', 'flushed']);
});

it("inversifyResolver runs the user's deactivation hook for a handler class", async () => {
  const container = containerWithGateway();
  const deactivated: unknown[] = [];
  container.onDeactivation(Billing, (billing) => void deactivated.push(billing));
  const resolver = resolverFor(container);
  const billing = await resolver.resolve(Billing);

  await resolver.close();

  expect(deactivated).toEqual([billing]);
});

it("closing inversifyResolver neither unbinds the user's bindings nor deactivates their instances", async () => {
  const container = containerWithGateway();
  container.bind(Billing).toSelf().inSingletonScope();
  const resolver = resolverFor(container);
  const billing = await resolver.resolve(Billing);

  await resolver.close();

  expect(billing.closed).toBe(0);
  expect(container.get(Billing)).toBe(billing);
  expect(container.isBound(GATEWAY)).toBe(true);
});

it('two resolvers on one container each create their own instance', async () => {
  const container = containerWithGateway();
  const one = resolverFor(container);
  const two = resolverFor(container);
  const first = await one.resolve(Billing);
  const second = await two.resolve(Billing);

  await one.close();

  expect(second).not.toBe(first);
  expect([first.closed, second.closed]).toEqual([1, 0]);
});

it('inversifyResolver creates new instances when it is reused after close', async () => {
  const resolver = resolverFor(containerWithGateway());
  const first = await resolver.resolve(Billing);
  await resolver.close();

  expect(await resolver.resolve(Billing)).not.toBe(first);
});

it('inversifyResolver can be closed twice, and before resolving anything', async () => {
  const resolver = resolverFor(new Container());
  await resolver.close();

  await expect(resolver.close()).resolves.toBeUndefined();
});

it('a missing Inversify binding gives an error with the class, the binding and the remedy', async () => {
  const error = await rejectionOf(resolverFor(new Container()).resolve(Billing));

  expect(error).toBeInstanceOf(ConfigurationError);
  expect((error as Error).message).toBe(
    'handler class Billing: inversify could not create it: No bindings found for service: "Symbol(PaymentGateway)". ' +
      'Remedy: bind every dependency in the container given to inversifyResolver(), ' +
      'and put @injectable() on the class and @inject(token) on each constructor parameter',
  );
});

it('a constructor parameter without @inject gives an error with the class and the remedy', async () => {
  @injectable()
  class Bare {
    constructor(readonly gateway: PaymentGateway) {}
  }

  const error = await rejectionOf(resolverFor(new Container()).resolve(Bare));

  expect(error).toBeInstanceOf(ConfigurationError);
  expect((error as Error).message).toMatch(/handler class Bare: .*@inject\(token\) on each constructor parameter/);
});

it('a throwing constructor gives START_FAILED with the cause, not a missing binding error', async () => {
  const cause = new Error('no such host');
  @injectable()
  class Failing {
    constructor() {
      throw cause;
    }
  }

  const error = await rejectionOf(resolverFor(new Container()).resolve(Failing));

  expect(error).toBeInstanceOf(PulseworkError);
  expect(error).toMatchObject({
    code: 'START_FAILED',
    message: 'handler class Failing could not be created: no such host',
    cause,
  });
});

it('a failing asynchronous dependency gives START_FAILED with the cause', async () => {
  const cause = new Error('refused');
  const container = new Container();
  container.bind<PaymentGateway>(GATEWAY).toDynamicValue(async () => Promise.reject(cause));

  const error = await rejectionOf(resolverFor(container).resolve(Billing));

  expect(error).toMatchObject({ code: 'START_FAILED', cause });
});
