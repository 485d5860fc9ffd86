// An application whose shared package has its own installed copy of Pulsework, as can happen in a pnpm workspace.
import { pathToFileURL } from 'node:url';
import * as own from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { problemLog } from '../../support/problem-log.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import type * as Copy from './second-copy.js';

const WARNING = /^topics come from another copy of pulsework.*pnpm dedupe.*$/gm;

let other: typeof Copy;

beforeAll(async () => {
  const bundle = (await bundledProgram('test/handlers/lifecycle/second-copy.ts')).at(-1)!;
  other = (await import(pathToFileURL(bundle).href)) as typeof Copy;
});

const handler = (name: string, options: object): own.HandlerDefinition =>
  own.defineHandler({ name, source: name, subscription: name, handle: () => own.success(), ...options });

async function start(handlers: own.RuntimeOptions['handlers'], options: Partial<own.RuntimeOptions> = {}) {
  const { logger, problems } = problemLog();
  const runtime = closedAfterTest(await own.Runtime.start({ transport: embedded(), handlers, logger, ...options }));
  return { runtime, warnings: () => problems().match(WARNING) ?? [] };
}

function startWorkflowOn(source: own.Topic<never>, runtime: own.Runtime): Promise<unknown> {
  const triggers = [startOn(source, { id: () => 'one' })];
  const definition = defineWorkflow({ name: 'ship', version: 1, input: z.unknown(), triggers, run: async () => {} });
  return Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [definition] });
}

it('a runtime warns once about all topics from another copy, and still handles their messages', async () => {
  const orders = other.topic('orders');
  const refunds = other.topic('refunds');
  const receipts = other.topic('receipts');
  const handled: unknown[] = [];
  @Handler({ subscription: 'billing' })
  class Billing {
    @Subscribe(orders)
    charge({ payload }: own.Delivery) {
      handled.push(payload);
      return own.success();
    }
  }
  const tables = [own.table(other.topic('prices'))];
  const audit = handler('audit', { source: [orders, refunds], publishes: [receipts, own.topic('log')], tables });

  const { runtime, warnings } = await start([Billing, audit]);
  await startWorkflowOn(orders, runtime);
  await runtime.publisher(orders).publish('A-1');

  expect(warnings()).toEqual([expect.stringContaining("[ 'orders', 'refunds', 'receipts', 'prices' ]")]);
  await expect.poll(() => handled).toEqual(['A-1']);
});

it("a runtime warns about a workflow trigger's topic from another copy", async () => {
  const { runtime, warnings } = await start([]);
  await startWorkflowOn(other.topic('orders'), runtime);

  expect(warnings()).toEqual([expect.stringContaining("[ 'orders' ]")]);
});

it("a runtime warns about a topic that is derived from another copy's, and about that copy's codec", async () => {
  const shared = other.topic('shared');
  const handlers = [
    handler('audit', { source: { ...shared, name: 'orders' } }),
    handler('refunds', { codec: shared.codec }),
  ];

  const { warnings } = await start(handlers);

  expect(warnings()).toEqual([expect.stringContaining("[ 'orders', 'refunds' ]")]);
});

it("a runtime does not warn about another copy's topic that has this copy's JSON codec, or no JSON", async () => {
  const source = [other.topic('orders', { codec: own.jsonCodec }), other.topic('lines', { codec: own.textCodec })];

  const { warnings } = await start([handler('audit', { source })]);

  expect(warnings()).toEqual([]);
});

it('a runtime does not warn about its own topics, or about one that the application has derived', async () => {
  const orders = own.topic('orders', { codec: { ...own.jsonCodec } });

  const { warnings } = await start([handler('audit', { source: [orders, { ...orders, name: 'refunds' }] })]);

  expect(warnings()).toEqual([]);
});

it('the error about an option from another copy names that cause', async () => {
  const store = own.memoryIdempotencyStore();
  const idempotent = other.idempotent({ key: () => 'a', scope: 'once', store, ttlMs: 1_000 });

  await expect(start([handler('billing', { idempotent })])).rejects.toThrow(
    /must be created with idempotent\(\), got an instance of \w+; it seems to come from another copy.*pnpm dedupe/,
  );
});

it('the error about an option of the wrong kind does not blame another copy', async () => {
  await expect(start([handler('billing', { idempotent: new Map() })])).rejects.toThrow(/got an instance of Map$/);
});
