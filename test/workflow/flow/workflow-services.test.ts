// Workflow classes that inject request-scoped services, in Inversify and NestJS.
import { Inject, Module, Scope, type Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Container, inject, injectable, multiInject, optional } from 'inversify';
import { consoleLogger, minutes, type Delivery } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import { PulseworkModule } from 'pulsework/nestjs';
import { testRuntime } from 'pulsework/testing';
import { Workflow, WorkflowsRef, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

let warnings: unknown[];
let disposals: number;
beforeEach(() => void ([warnings, disposals] = [[], 0]));

const logger = consoleLogger({ level: 'warn', write: (line) => void warnings.push(JSON.parse(line)) });
const WARNING = {
  message: expect.stringMatching(/never disposed.*inside a step/) as string,
  workflow: 'shipping',
  services: ['work'],
};

@injectable()
class UnitOfWork {
  async [Symbol.asyncDispose](): Promise<void> {
    disposals += 1;
  }
}

@injectable()
class Repository {
  constructor(@inject('work') @Inject('work') readonly work: object) {}
}

@Workflow('shipping', { version: 1, input: z.null(), stepTimeoutMs: 20 })
class Shipping {
  constructor(@inject(Repository) @Inject(Repository) readonly repository: Repository) {}

  run(flow: ExtendedFlow<Shipping>): Promise<number> {
    const redelivery = { backoff: () => 1 };
    return flow.step('ship', ({ attempt }) => (attempt === 1 ? new Promise<never>(() => undefined) : 2), {
      redelivery,
    });
  }
}

function startWithInversify(bind: (container: Container) => unknown) {
  const container = new Container();
  bind(container);
  if (!container.isBound(Repository)) container.bind(Repository).toSelf().inTransientScope();
  const workflows = { store: memoryWorkflowStore(), definitions: [Shipping] };
  return testRuntime({ workflows, resolve: inversifyResolver(container), logger });
}

const startupWarnings = () => warnings.splice(0);

it.each<{ name: string; bind: (container: Container) => unknown; warns: boolean }>([
  { name: 'a request-scoped class', bind: (c) => c.bind('work').to(UnitOfWork).inRequestScope(), warns: true },
  {
    name: 'a request-scoped value from an asynchronous factory',
    bind: (c) =>
      c
        .bind('work')
        .toDynamicValue(async () => ({ [Symbol.dispose]: () => ++disposals }))
        .inRequestScope(),
    warns: true,
  },
  {
    name: 'a request-scoped service of a workflow that is bound as a singleton',
    bind: (c) => [c.bind('work').to(UnitOfWork).inRequestScope(), c.bind(Shipping).toSelf().inSingletonScope()],
    warns: true,
  },
  { name: 'a disposable singleton', bind: (c) => c.bind('work').to(UnitOfWork).inSingletonScope(), warns: false },
  {
    name: 'a request-scoped service that a singleton holds',
    bind: (c) => [c.bind('work').to(UnitOfWork).inRequestScope(), c.bind(Repository).toSelf().inSingletonScope()],
    warns: false,
  },
  {
    name: 'a request-scoped service that needs no disposal',
    bind: (c) =>
      c
        .bind('work')
        .toDynamicValue(() => ({}))
        .inRequestScope(),
    warns: false,
  },
])('Inversify: $name causes a warning: $warns', async ({ bind, warns }) => {
  await using kit = await startWithInversify(bind);
  expect(startupWarnings()).toMatchObject(warns ? [WARNING] : []);

  await kit.workflows.start(Shipping, { id: 'A', input: null });
  await kit.advanceBy(minutes(1));

  expect((await kit.workflows.describe(Shipping, 'A'))?.status).toBe('completed');
  expect(disposals).toBe(0);
});

it.each<{ name: string; provider: Provider; warns: boolean }>([
  {
    name: 'a request-scoped class',
    provider: { provide: 'work', useClass: UnitOfWork, scope: Scope.REQUEST },
    warns: true,
  },
  {
    name: 'a request-scoped factory',
    provider: { provide: 'work', useFactory: async () => new UnitOfWork(), scope: Scope.REQUEST },
    warns: true,
  },
  { name: 'a disposable singleton', provider: { provide: 'work', useClass: UnitOfWork }, warns: false },
  {
    name: 'a request-scoped service that needs no disposal',
    provider: { provide: 'work', useFactory: () => ({}), scope: Scope.REQUEST },
    warns: false,
  },
])('NestJS: $name causes a warning: $warns', async ({ provider, warns }) => {
  const options = { transport: embedded(), workflows: { store: memoryWorkflowStore() }, logger };
  // With a fallback resolver, the providers are reached through a wrapper.
  const pulsework = PulseworkModule.forRoot({ ...options, resolve: inversifyResolver(new Container()) });
  @Module({ imports: [pulsework], providers: [Shipping, Repository, provider] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  onTestFinished(() => app.close());
  expect(startupWarnings()).toMatchObject(warns ? [WARNING] : []);

  const workflows = await app.get(WorkflowsRef).get();
  await workflows.start(Shipping, { id: 'A', input: null });

  expect(await workflows.handle(Shipping, 'A').result()).toBe(2);
  expect(disposals).toBe(0);
});

it('Inversify: the warning names each token once, although one has two bindings', async () => {
  @injectable()
  class Warehouse {
    constructor(
      @multiInject('pool') readonly pools: object[],
      @inject(UnitOfWork) readonly work: UnitOfWork,
    ) {}
  }

  const kit = await startWithInversify((container) => {
    container.bind('work').to(Warehouse).inTransientScope();
    for (const token of ['pool', 'pool', UnitOfWork]) container.bind(token).to(UnitOfWork).inRequestScope();
  });
  await kit.close();

  expect(startupWarnings()).toMatchObject([{ ...WARNING, services: ['pool', 'UnitOfWork'] }]);
});

it('Inversify: a run adds no activation hook, because only startup searches for disposable services', async () => {
  await using kit = await startWithInversify((container) => container.bind('work').to(UnitOfWork).inRequestScope());
  using onActivation = vi.spyOn(Container.prototype, 'onActivation');

  await kit.workflows.start(Shipping, { id: 'A', input: null });
  await kit.advanceBy(minutes(1));

  expect((await kit.workflows.describe(Shipping, 'A'))?.status).toBe('completed');
  expect(onActivation).not.toHaveBeenCalled();
});

it('NestJS: a workflow class that is itself disposable causes no warning', async () => {
  @Workflow('packing', { version: 1, input: z.null() })
  class Packing extends UnitOfWork {
    async run(): Promise<void> {}
  }
  const options = { transport: embedded(), workflows: { store: memoryWorkflowStore() }, logger };
  const provider = { provide: Packing, useClass: Packing, scope: Scope.REQUEST };
  @Module({ imports: [PulseworkModule.forRoot(options)], providers: [provider] })
  class AppModule {}

  await (await NestFactory.createApplicationContext(AppModule, { logger: false })).close();

  expect(startupWarnings()).toEqual([]);
});

it('startup names a missing binding of a workflow, and does not blame DELIVERY', async () => {
  const error = await startWithInversify(() => undefined).catch(String);

  expect(error).toContain('work');
  expect(error).not.toContain('DELIVERY');
});

it('startup says that a workflow has no DELIVERY for its services', async () => {
  @injectable()
  class Tenant {
    constructor(@inject(DELIVERY) readonly delivery: Delivery) {}
  }

  const starting = startWithInversify((container) => container.bind('work').to(Tenant).inRequestScope());

  await expect(starting).rejects.toThrow(/workflow class Shipping: .*DELIVERY, but workflows have no delivery/);
});

it('a handler class that lacks DELIVERY is not called a workflow', async () => {
  @injectable()
  class Billing {
    constructor(@inject(DELIVERY) readonly delivery: Delivery) {}
  }
  const resolver = inversifyResolver(new Container()) as { resolve(handlerClass: object): Promise<object> };

  await expect(resolver.resolve(Billing)).rejects.toThrow('handler class Billing');
});

it("a workflow's service may inject DELIVERY as optional", async () => {
  const received: unknown[] = [];
  @injectable()
  class Tenant {
    constructor(@inject(DELIVERY) @optional() delivery?: Delivery) {
      received.push(delivery);
    }
  }

  const kit = await startWithInversify((container) => container.bind('work').to(Tenant).inRequestScope());
  await kit.close();

  expect(received).toEqual([undefined, undefined]);
});
