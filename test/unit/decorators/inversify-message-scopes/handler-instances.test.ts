// Handler classes with an instance per message, in Inversify 8 and with a custom resolver.
import { Container, inject, injectable, preDestroy } from 'inversify';
import { consoleLogger, success, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import { testRuntime, type TestRuntimeOptions } from 'pulsework/testing';
import { beforeEach, expect, it } from 'vitest';

let events: string[];
beforeEach(() => void (events = []));

@injectable()
class Session {
  constructor(@inject(DELIVERY) readonly delivery: Delivery<string>) {}
  [Symbol.dispose](): void {
    events.push(`disposed ${this.delivery.payload}`);
  }
}

@Handler({ subscription: 'billing' })
class Billing {
  constructor(@inject(Session) readonly session: Session) {}
  @Subscribe('orders')
  async charge({ payload }: Delivery): Promise<Outcome> {
    await Promise.resolve();
    events.push(`${String(payload)} saw ${this.session.delivery.payload}`);
    if (payload === 'globex') throw new Error('declined');
    return success();
  }
}

@Handler({ subscription: 'billing', scope: 'message' })
class Counter {
  count = 0;
  @Subscribe('orders')
  add(): Outcome {
    events.push(`count ${++this.count}`);
    return success();
  }
  @preDestroy()
  close(): void {
    events.push('closed');
  }
}

async function run(options: TestRuntimeOptions): Promise<string[]> {
  await using kit = await testRuntime(options);
  await Promise.all(['acme', 'globex'].map((tenant) => kit.publish('orders', tenant)));
  await kit.settled();
  return kit.outcomes().map(({ outcome }) => outcome);
}

it.each<[string, (container: Container) => unknown]>([
  ['unbound', () => undefined],
  ['transient', (container) => container.bind(Billing).toSelf().inTransientScope()],
  [
    'built by a factory',
    (container) =>
      container
        .bind(Billing)
        .toDynamicValue((context) => new Billing(context.get(Session)))
        .inRequestScope(),
  ],
])('each message gets its own scoped service, which is then disposed, with a handler that is %s', async (_, bind) => {
  const container = new Container();
  container.bind(Session).toSelf().inRequestScope();
  bind(container);

  await run({ handlers: [Billing], resolve: inversifyResolver(container) });

  for (const tenant of ['acme', 'globex']) {
    expect(events.filter((event) => event.includes(tenant))).toEqual([`${tenant} saw ${tenant}`, `disposed ${tenant}`]);
  }
});

it('a singleton service that injects the current message (DELIVERY) is rejected', async () => {
  const container = new Container();
  container.bind(Session).toSelf().inSingletonScope();

  await expect(run({ handlers: [Billing], resolve: inversifyResolver(container) })).rejects.toThrow(
    'a singleton depends on DELIVERY',
  );
});

it('a message-scoped class that is bound as a singleton is rejected', async () => {
  const container = new Container();
  container.bind(Counter).toSelf().inSingletonScope();

  await expect(run({ handlers: [Counter], resolve: inversifyResolver(container) })).rejects.toThrow(
    'bound as a singleton',
  );
});

it('a message-scoped class runs @preDestroy after each message', async () => {
  await run({ handlers: [Counter], resolve: inversifyResolver(new Container()) });

  expect(events.sort()).toEqual(['closed', 'closed', 'count 1', 'count 1']);
});

it('a message-scoped class gets an instance per message without a container', async () => {
  await run({ handlers: [Counter] });

  expect(events).toEqual(['count 1', 'count 1']);
});

it('a handler class with scope "singleton" uses one instance for all messages', async () => {
  @Handler({ subscription: 'billing', scope: 'singleton' })
  class Single extends Counter {}

  await run({ handlers: [Single], resolve: { resolve: () => new Single(), isScoped: () => true } });

  expect(events).toEqual(['count 1', 'count 2']);
});

it('an unknown handler scope is rejected', async () => {
  @Handler({ subscription: 'billing', scope: 'request' as never })
  class Misspelt extends Counter {}

  await expect(run({ handlers: [Misspelt] })).rejects.toThrow(/class Misspelt: "scope"/);
});

it('a message-scoped batch handler gets all messages of the batch through @inject(DELIVERY)', async () => {
  @Handler({ subscription: 'billing' })
  class Batch {
    constructor(@inject(DELIVERY) readonly all: readonly Delivery<string>[]) {}
    @Subscribe('orders', { batch: { maxMessages: 2 } })
    charge(): Outcome {
      events.push(this.all.map(({ payload }) => payload).join());
      return success();
    }
  }

  await run({ handlers: [Batch], resolve: inversifyResolver(new Container()) });

  expect(events).toEqual(['acme,globex']);
});

it('when disposing a message-scoped service fails, the error is logged, other services are disposed and the message succeeds', async () => {
  const lines: string[] = [];
  const outcomes = await run({
    handlers: [Counter],
    logger: consoleLogger({ level: 'error', write: (line) => void lines.push(line) }),
    resolve: {
      resolve: () => new Counter(),
      resolveScoped(_, scope) {
        scope.use(new Session(scope.delivery as Delivery<string>));
        scope.use({ [Symbol.asyncDispose]: () => Promise.reject(new Error('connection lost')) });
        return new Counter();
      },
    },
  });

  expect(outcomes).toEqual(['success', 'success']);
  expect(events).toContain('disposed acme');
  expect(lines[0]).toMatch(/disposing a message-scoped service failed.*connection lost/);
});
