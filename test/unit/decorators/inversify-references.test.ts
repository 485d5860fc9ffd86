// Classes that the user resolves, such as HTTP controllers, can inject the references without a binding.
import 'reflect-metadata';
import { Container, inject, injectable } from 'inversify';
import { Runtime, RuntimeRef, consoleLogger, success, topic, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { inversifyResolver } from 'pulsework/inversify';
import { testRuntime } from 'pulsework/testing';
import { WorkflowsRef, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { createChildContainer } from '../../../decorators/inversify-containers.js';

@injectable()
class Controller {
  constructor(
    @inject(RuntimeRef) readonly runtime: RuntimeRef,
    @inject(WorkflowsRef) readonly workflows: WorkflowsRef,
  ) {}
}

@Handler({ subscription: 'audit' })
class Audit {
  constructor(@inject(RuntimeRef) readonly runtime: RuntimeRef) {}
  @Subscribe('orders')
  async record(): Promise<Outcome> {
    await this.runtime.publisher(topic('audits')).publish('seen');
    return success();
  }
}

const ship = defineWorkflow({ name: 'ship', version: 1, input: z.null(), run: async () => undefined });

function createApplication(container = new Container()) {
  if (!container.isBound(Controller)) container.bind(Controller).toSelf();
  const workflows = { store: memoryWorkflowStore(), definitions: [ship] };
  return { container, config: { handlers: [Audit], workflows, resolve: inversifyResolver(container) } };
}

it('a controller that is resolved after startup gets the references', async () => {
  const { container, config } = createApplication();

  await using kit = await testRuntime(config);

  const controller = container.get(Controller);
  expect(await controller.runtime.get()).toBe(kit.runtime);
  expect(await controller.workflows.get()).toBe(kit.workflows);
});

it('a controller follows each new run, with the same resolver or another one', async () => {
  const { container, config } = createApplication();
  let controller: Controller | undefined;

  for (const each of [config, config, createApplication(container).config, config]) {
    await using kit = await testRuntime(each);
    controller ??= container.get(Controller);
    expect(await controller.runtime.get()).toBe(kit.runtime);
  }
});

it('the container has default bindings only while an application runs', async () => {
  const { container, config } = createApplication();
  const boundTokens = () => [RuntimeRef, WorkflowsRef].filter((token) => container.isBound(token));
  expect(boundTokens()).toEqual([]);

  const kits = [await testRuntime(config), await testRuntime(createApplication(container).config)];
  await kits[1]!.close();
  expect(await container.get(Controller).runtime.get()).toBe(kits[0]!.runtime);
  await kits[0]!.close();

  expect(boundTokens()).toEqual([]);
});

it('a binding that is added after the resolver, only if there is none, is set by a config', async () => {
  const { container, config } = createApplication();
  const own = new RuntimeRef();
  if (!container.isBound(RuntimeRef)) container.bind(RuntimeRef).toConstantValue(own);

  await using kit = await testRuntime(config);

  expect(container.get(Controller).runtime).toBe(own);
  expect(await own.get()).toBe(kit.runtime);
});

it('a binding that is added after the resolver, only if there is none, reaches the handlers of Runtime.start', async () => {
  const { container, config } = createApplication();
  const own = new RuntimeRef();
  if (!container.isBound(RuntimeRef)) container.bind(RuntimeRef).toConstantValue(own);
  const logger = consoleLogger({ level: 'silent' });

  const runtime = await Runtime.start({ transport: embedded(), handlers: [Audit], resolve: config.resolve, logger });
  onTestFinished(async () => {
    await runtime.close();
  });

  const { resolve } = config;
  const audit = await Promise.resolve(typeof resolve === 'function' ? resolve(Audit) : resolve.resolve(Audit));
  expect((audit as Audit).runtime).toBe(own);
});

it('a named binding does not conflict with the default', async () => {
  const { container, config } = createApplication();
  const own = new RuntimeRef();
  container.bind(RuntimeRef).toConstantValue(own).whenNamed('other');

  await using kit = await testRuntime(config);

  expect(container.get(RuntimeRef, { name: 'other' })).toBe(own);
  expect(await container.get(RuntimeRef).get()).toBe(kit.runtime);
});

it('applications on a container and on its child keep their own references', async () => {
  const parent = createApplication();
  await using first = await testRuntime(parent.config);
  const child = createApplication(createChildContainer(parent.container));
  await using second = await testRuntime(child.config);

  expect(await parent.container.get(Controller).runtime.get()).toBe(first.runtime);
  expect(await child.container.get(Controller).runtime.get()).toBe(second.runtime);
});

it.each(['container', 'parent'])('a binding that is added to the %s after the resolver is used', async (where) => {
  const parent = new Container();
  const { container, config } = createApplication(createChildContainer(parent));
  const own = new RuntimeRef();
  (where === 'parent' ? parent : container).bind(RuntimeRef).toConstantValue(own);
  expect(container.get(RuntimeRef)).toBe(own);

  await using kit = await testRuntime(config);

  expect(container.get(Controller).runtime).toBe(own);
  expect(await own.get()).toBe(kit.runtime);
});

it('a binding that is added after startup is used', async () => {
  const { container, config } = createApplication();
  await using kit = await testRuntime(config);
  const own = new RuntimeRef();
  own.set(kit.runtime);

  container.bind(RuntimeRef).toConstantValue(own);

  expect(container.get(Controller).runtime).toBe(own);
});

it('the handlers of two applications on one container publish through their own runtimes', async () => {
  const { container, config } = createApplication();
  await using first = await testRuntime(config);
  await using second = await testRuntime(createApplication(container).config);

  for (const kit of [first, second]) {
    await kit.publish('orders', 1);
    await kit.settled();
  }

  expect([first, second].map((kit) => kit.published('audits').length)).toEqual([1, 1]);
});

it('a handler that injects WorkflowsRef fails at startup if the config has no workflows', async () => {
  @Handler({ subscription: 'audit' })
  class Starter {
    constructor(@inject(WorkflowsRef) readonly workflows: WorkflowsRef) {}
    @Subscribe('orders')
    start(): Outcome {
      return success();
    }
  }

  const starting = testRuntime({ handlers: [Starter], resolve: inversifyResolver(new Container()) });

  await expect(starting).rejects.toThrow('WorkflowsRef');
});
