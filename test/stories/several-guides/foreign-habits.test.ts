// A habit from RxJS, AWS, Prisma or Inversify 6 causes a warning or an error, and changes no result.
import 'reflect-metadata';
import { EventEmitter } from 'node:events';
import { Container, inject, injectFromBase, injectable } from 'inversify';
import pg from 'pg';
import { defineHandler, poison, success, topic, type Plugin } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import type { PulseworkConfig } from 'pulsework/operations';
import * as postgres from 'pulsework/postgres';
import { testRuntime } from 'pulsework/testing';
import { Workflow, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { defer, isObservable, lastValueFrom, of } from 'rxjs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

const orders = topic<string>('orders');

async function start(config: PulseworkConfig) {
  const { logger, problems } = problemLog();
  const kit = await testRuntime({ ...config, logger });
  onTestFinished(() => kit.close());
  const warnings = (text: string) =>
    problems()
      .split('\n')
      .filter((line) => line.includes(text));
  return { kit, warnings };
}

function workflowsWith(run: (flow: ExtendedFlow) => Promise<unknown>) {
  return {
    store: memoryWorkflowStore(),
    definitions: [defineWorkflow({ name: 'order', version: 1, input: z.null(), run })],
  };
}

describe('a discarded Observable', () => {
  const handlers = [
    defineHandler({ name: 'billing', source: orders, subscription: 'billing', handle: () => poison('no') }),
  ];
  const PLUGIN_HOOKS = ['onSettled', 'onDeadLettered', 'onDrain', 'onClose'];

  /** Gives `hook` to every place that only warns of its result, as JavaScript allows, and handles two messages. */
  async function warningsOfHooks(hook: () => unknown): Promise<readonly string[]> {
    const hooks = (...names: string[]): object => Object.fromEntries(names.map((name) => [name, hook]));
    const { kit, warnings } = await start({
      handlers,
      ...hooks('onStop'),
      telemetry: hooks('onStart'),
      plugins: [{ name: 'alerts', ...hooks(...PLUGIN_HOOKS) }],
    });
    for (const id of ['a', 'b']) await kit.publish(orders, id);
    await kit.settled();
    await kit.runtime.drain();
    return warnings('lastValueFrom')
      .map((line) => /function: '(.*)'/.exec(line)?.[1] ?? line)
      .toSorted();
  }

  it.each(['plain', 'async'])('is reported once for each %s hook, and gets no subscriber', async (kind) => {
    const send = vi.fn<() => Promise<void>>();

    expect(await warningsOfHooks(kind === 'plain' ? () => defer(send) : async () => defer(send))).toEqual(
      [
        'onStop of the config',
        'a hook of the telemetry',
        ...PLUGIN_HOOKS.map((hook) => `${hook} of plugin "alerts"`),
      ].toSorted(),
    );
    expect(send).not.toHaveBeenCalled();
  });

  it.each([
    { name: 'the remedy', hook: () => lastValueFrom(of(1)) },
    { name: 'a Redis client', hook: async () => ({ subscribe() {} }) },
    {
      name: 'a proxy that rejects unknown members',
      hook: () => new Proxy({}, { get: (_, name) => (name === 'then' ? undefined : expect.unreachable()) }),
    },
  ])('is not mistaken for $name', async ({ hook }) => {
    expect(await warningsOfHooks(hook)).toEqual([]);
  });

  it('is reported for aroundPublish and for the disposal of a scoped service', async () => {
    @Handler({ subscription: 'billing', scope: 'message' })
    class Billing {
      @Subscribe(orders)
      charge() {
        return success(topic('receipts').message('a'));
      }

      [Symbol.asyncDispose] = () => of(1);
    }
    const untyped: object = {
      aroundPublish: (message: unknown, next: (message: unknown) => Promise<void>) => next(message).then(() => of(1)),
    };
    const { kit, warnings } = await start({ handlers: [Billing], plugins: [{ name: 'copy', ...untyped }] });
    await kit.publish(orders, 'a');
    await kit.settled();

    expect(warnings('aroundPublish of plugin "copy"')).toHaveLength(1);
    expect(warnings('the disposer of a message-scoped service')).toHaveLength(1);
  });

  it.each([
    { hasPlugin: false, refunds: 0, status: 'stuck', error: 'lastValueFrom()' },
    { hasPlugin: true, refunds: 2, status: 'failed', error: 'no stock' },
  ] as const)(
    'from a compensation leaves its run $status, if a plugin subscribes: $hasPlugin',
    async ({ hasPlugin, refunds, status, error }) => {
      const refund = vi.fn<() => Promise<void>>().mockResolvedValue();
      const workflows = workflowsWith(async (flow) => {
        await flow.step('charge', () => 1, { compensate: async () => defer(refund) });
        throw flow.failure('no stock');
      });
      const subscriber: Plugin = {
        name: 'rxjs',
        aroundStep: (_, next) => next().then((result) => (isObservable(result) ? lastValueFrom(result) : result)),
      };
      const { kit } = await start({ workflows, plugins: hasPlugin ? [subscriber] : [] });
      for (const id of ['a', 'b']) await kit.workflows.start('order', { id, input: null });
      await kit.settled();

      const runs = await kit.workflows.list({ status });
      expect(runs.map((run) => run.error?.message.includes(error))).toEqual([true, true]);
      expect(refund).toHaveBeenCalledTimes(refunds);
    },
  );

  it('is reported for a signal handler, with the advice to use a step', async () => {
    const workflows = workflowsWith(async (flow) => {
      flow.onSignal('paid', () => of(1));
      await flow.signal('end');
    });
    const { kit, warnings } = await start({ workflows });
    const run = await kit.workflows.start('order', { id: 'a', input: null });
    for (const name of ['paid', 'end']) await run.signal(name).then(() => kit.settled());

    expect(await run.describe()).toMatchObject({ status: 'completed' });
    expect(warnings('Observable')).toEqual([expect.stringMatching(/inside a step.*signal: 'paid'/)]);
  });
});

describe.each(['the config', 'schedules.set'])('a schedule from %s', (source) => {
  async function setSchedule(timing: { cron: string; timeZone?: string }) {
    const options = { ...timing, input: null };
    const schedules = source === 'the config' ? [{ workflow: 'order', id: 'nightly', ...options }] : [];
    const { kit } = await start({ workflows: { ...workflowsWith(async () => 1), schedules } });
    if (schedules.length === 0) await kit.workflows.schedules.set('order', 'nightly', options);
    return kit.workflows.schedules.describe('order', 'nightly');
  }

  it.each([
    { cron: '0 3 * * ? *', remedy: 'remove the year' },
    { cron: ' 0  3 ? * 2 *', remedy: 'remove the year' },
    { cron: '0 3 ? * 2', remedy: 'a name such as MON' },
    { cron: '0 0 3 ? * 2-6', remedy: 'a name such as MON' },
    { cron: '0 14 */10 * 1-5', remedy: 'put "+" before the day of the week' },
    { cron: '0 0 14 1 * */2', remedy: 'put "+" before the day of the week' },
    { cron: '0 3 * * *', timeZone: 'BST', remedy: 'Asia/Dhaka' },
    { cron: '0 3 * * *', timeZone: 'est', remedy: 'abbreviation' },
  ])('with $cron in $timeZone is refused with $remedy', async ({ remedy, ...timing }) => {
    await expect(setSchedule(timing)).rejects.toThrow(remedy);
  });

  it.each([
    { cron: '0 0 3 * * ?', timeZone: 'UTC' },
    { cron: '0 0 3 ? * MON#2', timeZone: 'CET' },
    { cron: '0 3 * * ?', timeZone: 'Europe/London' },
    { cron: '0 3 * * * *', timeZone: 'GMT' },
    { cron: '0 14 */10 * *' },
    { cron: '0 14 1-31/10 * 1-5' },
  ])('with $cron in $timeZone is stored unchanged', async (timing) => {
    expect(await setSchedule(timing)).toMatchObject(timing);
  });

  it('with "+" ticks only on a day that matches both day fields', async () => {
    const { nextMs = 0 } = (await setSchedule({ cron: '0 14 */10 * +SAT' })) ?? {};
    expect([new Date(nextMs).getUTCDate() % 10, new Date(nextMs).getUTCDay()]).toEqual([1, 6]);
  });
});

describe.each([
  'postgresAttemptStore',
  'postgresEffects',
  'postgresIdempotencyStore',
  'postgresOutbox',
  'postgresWorkflowStore',
] as const)('%s', (factory) => {
  const poolWith = (query: string) => new pg.Pool({ connectionString: `postgres://app:secret@127.0.0.1/shop${query}` });

  it("refuses a URL with Prisma's schema, which pg ignores, and does not show the password", () => {
    const create = () => postgres[factory]({ pool: poolWith('?sslmode=disable&schema=staging') });

    expect(create).toThrow(/ignore "schema=staging".*set the "schema" option/);
    expect(create).not.toThrow('secret');
  });

  it.each([
    { query: '?schema=staging', schema: 'pulsework' },
    { query: '?schema=public' },
    { query: '?schema=pulsework' },
    { query: '?other_schema=staging' },
  ])('accepts $query, given the schema $schema', ({ query, schema }) => {
    expect(() => postgres[factory]({ pool: poolWith(query), schema })).not.toThrow();
  });
});

describe('an Inversify subclass', () => {
  @injectable()
  class Base {
    constructor(@inject('ledger') readonly ledger: string) {}
  }
  @injectable()
  class PropertyBase {
    @inject('ledger') readonly ledger: string | undefined;
  }
  class Forwarding extends Base {
    readonly count: number;
    constructor(...given: [string]) {
      super(...given);
      this.count = given.length;
    }
  }
  class Supplying extends Base {
    constructor() {
      super('own');
    }
  }

  function createContainer(): Container {
    const container = new Container();
    container.bind('ledger').toConstantValue('ledger');
    return container;
  }

  it.each<{
    name: string;
    Parent: new (...given: never[]) => object;
    count: number;
    scope?: 'singleton' | 'message';
    remedy?: 'decorator' | 'factory';
  }>([
    { name: 'inherits its constructor', Parent: Base, count: 1 },
    { name: 'inherits it as a singleton', Parent: Base, scope: 'singleton', count: 1 },
    { name: 'inherits it for each message', Parent: Base, scope: 'message', count: 1 },
    { name: 'forwards its arguments', Parent: Forwarding, count: 1 },
    { name: 'inherits an injected property', Parent: PropertyBase, count: 1 },
    { name: 'has @injectFromBase for a constructor', Parent: Base, remedy: 'decorator', count: 0 },
    { name: 'has @injectFromBase for a property', Parent: PropertyBase, remedy: 'decorator', count: 0 },
    { name: 'comes from a factory', Parent: Base, remedy: 'factory', count: 0 },
    { name: 'supplies the arguments itself', Parent: Supplying, count: 0 },
    { name: 'extends a class without injections', Parent: EventEmitter, count: 0 },
  ])('that $name starts with $count warnings', async ({ Parent, scope, remedy, count }) => {
    @Handler({ subscription: 'billing', scope })
    class Billing extends Parent {
      @Subscribe(orders)
      charge() {
        return success();
      }
    }
    const container = createContainer();
    if (remedy === 'decorator') injectFromBase()(Billing);
    if (remedy === 'factory') container.bind(Billing as new () => Billing).toDynamicValue(() => new Billing());

    const { warnings } = await start({ handlers: [Billing], resolve: inversifyResolver(container) });

    expect(warnings('@injectFromBase()')).toHaveLength(count);
  });

  it('that is a workflow causes the same warning', async () => {
    @Workflow('order', { version: 1, input: z.null() })
    class Order extends Base {
      async run() {
        return this.ledger;
      }
    }
    const workflows = { store: memoryWorkflowStore(), definitions: [Order] };

    const { warnings } = await start({ workflows, resolve: inversifyResolver(createContainer()) });

    expect(warnings('@injectFromBase()')).toEqual([expect.stringContaining("workflow: 'order'")]);
  });
});
