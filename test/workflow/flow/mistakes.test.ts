// Ordinary mistakes in workflow code and classes are named.
import 'reflect-metadata';
import { transformSync } from 'esbuild';
import { Container } from 'inversify';
import { poison, success, topic } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { Signal, Workflow, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

@Workflow('cart', { version: 1, input: z.string() })
class Cart {
  readonly items: string[] = [];

  async run(_: ExtendedFlow<Cart>, item: string): Promise<string[]> {
    this.items.push(item);
    return this.items;
  }
}

class GiftCart extends Cart {
  override readonly items = ['card'];
}

describe('a workflow class that is bound as a singleton', () => {
  async function secondCart(bind: (container: Container) => unknown) {
    const container = new Container({ defaultScope: 'Singleton' });
    bind(container);
    const { logger, problems } = problemLog();
    await using test = await testWorkflow(Cart, { resolve: inversifyResolver(container), logger });
    await test.start(Cart, { id: 'ann', input: 'tea' });
    await test.start(Cart, { id: 'bob', input: 'mug' });
    return { items: await test.result(Cart, 'bob'), problems: problems() };
  }

  it('gets an instance per run', async () => {
    expect(await secondCart((container) => container.bind(Cart).toSelf())).toEqual({ items: ['mug'], problems: '' });
  });

  it('keeps the subclass that it is bound to', async () => {
    const cart = await secondCart((container) => container.bind(Cart).to(GiftCart));
    expect(cart).toEqual({ items: ['card', 'mug'], problems: '' });
  });

  it('is rejected if it is bound to a value', async () => {
    const cart = secondCart((container) => container.bind(Cart).toConstantValue(new Cart()));
    await expect(cart).rejects.toThrow('workflow "cart": "resolve" returned the same instance twice');
  });

  it('is rejected if it has an activation handler', async () => {
    const cart = secondCart((container) =>
      container
        .bind(Cart)
        .toSelf()
        .onActivation(() => new GiftCart()),
    );
    await expect(cart).rejects.toThrow('returned the same instance');
  });
});

describe('a failure that nothing awaits', () => {
  type Method = (flow: ExtendedFlow) => Promise<unknown>;
  const charge: Method = (flow) => flow.step('charge', () => poison('card declined'));
  const ship: Method = (flow) => flow.sleep('ship', 1_000);
  const failing = defineWorkflow({ name: 'failing', version: 1, input: z.null(), run: charge });

  async function runToEnd(run: Method): Promise<void> {
    await using test = await testWorkflow([
      defineWorkflow({ name: 'order', version: 1, input: z.null(), run }),
      failing,
    ]);
    await test.start('order', { id: '1', input: null });
    await test.result('order', '1');
  }

  it.each<[string, Method]>([
    ['a step', async (flow) => (void charge(flow), ship(flow))],
    ['the last step', async (flow) => void charge(flow)],
    [
      'a step in an async function',
      async (flow) =>
        void (async () => {
          await charge(flow);
        })(),
    ],
    ['a step in flow.all', async (flow) => void flow.all([charge(flow)])],
    ['a step in a scope', async (flow) => (void flow.scope('pay', () => charge(flow)), ship(flow))],
    ['a child', async (flow) => void flow.child(failing, null)],
  ])('fails the test: %s', async (_, run) => {
    await expect(runToEnd(run)).rejects.toThrow(/blocked.*never awaited.*card declined/);
  });

  it('blocks the run in testRuntime', async () => {
    const run: Method = async (flow) => void charge(flow);
    const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run });
    await using kit = await testRuntime({ workflows: { store: memoryWorkflowStore(), definitions: [order] } });
    const handle = await kit.workflows.start(order, { id: '1', input: null });
    await kit.settled();

    expect((await handle.describe())?.error?.message).toMatch(/never awaited.*card declined/);
  });

  it.each<[string, Method]>([
    ['is caught', async (flow) => (void charge(flow).catch(() => undefined), ship(flow))],
    ['lost a race', (flow) => flow.race({ now: Promise.resolve(), charge: charge(flow) })],
    [
      'is awaited later',
      async (flow) => {
        const charged = charge(flow);
        await ship(flow);
        await charged.catch(() => undefined);
      },
    ],
    ['is the cancellation of a scope', async (flow) => (flow.scope('pay', () => ship(flow)).cancel(), ship(flow))],
  ])('is not reported if it %s', async (_, run) => {
    await expect(runToEnd(run)).resolves.toBeUndefined();
  });
});

describe.each([true, false])('a misplaced decorator (experimentalDecorators: %s)', (experimentalDecorators) => {
  const WORKFLOW = "@Workflow('orders', { version: 1, input: z.null() })";
  const HANDLER = "@Handler({ subscription: 'billing' })";
  const SUBSCRIBE = "@Subscribe(topic('placed')) placed() { return success(); }";
  const SIGNAL = '@Signal() paid() {}';

  function compile(decorators: string, methods = ''): never {
    const source = `${decorators} class Orders { async run() {} ${methods} }`;
    const tsconfigRaw = { compilerOptions: { experimentalDecorators } };
    const { code } = transformSync(source, { loader: 'ts', target: 'es2022', tsconfigRaw });
    const imports = { Handler, Subscribe, Signal, Workflow, success, topic, z };
    // oxlint-disable-next-line typescript/no-implied-eval -- the test runner compiles only one decorator mode
    const load = new Function(...Object.keys(imports), `${code}; return Orders;`) as (...args: unknown[]) => never;
    return load(...Object.values(imports));
  }

  it('is rejected for @Subscribe in a workflow class', async () => {
    await expect(testWorkflow(compile(WORKFLOW, SUBSCRIBE))).rejects.toThrow('class Orders: @Subscribe has no effect');
  });

  it('is rejected for @Signal in a handler class', async () => {
    await expect(testRuntime({ handlers: [compile(HANDLER, SUBSCRIBE + SIGNAL)] })).rejects.toThrow(
      '@Signal, @Query and @Update have no effect in a @Handler class',
    );
  });

  it('causes no warning for a class that is both a workflow and a handler', async () => {
    const { logger, problems } = problemLog();
    const Orders = compile(WORKFLOW + HANDLER, SUBSCRIBE + SIGNAL);
    await (await testWorkflow(Orders, { handlers: [Orders], logger })).close();
    expect(problems()).toBe('');
  });

  it.each([
    [WORKFLOW, '', 'it has @Workflow; list it in the "definitions"'],
    [WORKFLOW, SUBSCRIBE, '@Subscribe has no effect in a @Workflow class'],
    ['', SIGNAL, 'its methods have @Signal, @Query or @Update'],
    ['', SUBSCRIBE, 'its methods have @Subscribe but the class has no @Handler'],
  ])('is named for a class in "handlers": %s %s', async (decorator, method, message) => {
    await expect(testRuntime({ handlers: [compile(decorator, method)] })).rejects.toThrow(message);
  });

  it('is named for a handler class in "definitions"', async () => {
    await expect(testWorkflow(compile(HANDLER, SUBSCRIBE))).rejects.toThrow('it has @Handler; list it in "handlers"');
  });
});

it('a workflow definition in "handlers" is named', async () => {
  const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: async () => undefined });
  await expect(testRuntime({ handlers: [order as never] })).rejects.toThrow('list a workflow in the "definitions"');
});
