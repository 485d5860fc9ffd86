// The three plugins together, with batches, retries, the outbox, workflows and a redrive.
import { defineHandler, fatal, fixedBackoff, poison, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { embedded } from 'pulsework/embedded';
import { DeadLetters, startApplication } from 'pulsework/operations';
import { checkPlugin, memoryOutbox, testRuntime, type TestRuntimeOptions } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, startOn, stepResult } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { claimCheck } from './claim-check.js';
import { errorReporter } from './error-reporter.js';
import { MemoryBlobStore } from './memory-blob-store.js';
import { RequiresTenant, currentTenant, tenantContext, withTenant } from './tenant-context.js';

const scans = topic('scans', { payload: z.string() });
const copies = topic('copies', { payload: z.string() });
const LARGE = 'x'.repeat(2_000);
const redelivery = { backoff: fixedBackoff(1_000), maxDeliveries: 2 };
const scanning = { name: 'scan', source: scans, subscription: 'scan', redelivery };

let blobs: MemoryBlobStore;
let reports: object[];
/** The tenant and payload of each message on `copies`. */
let copied: unknown[];

beforeEach(() => {
  blobs = new MemoryBlobStore();
  reports = [];
  copied = [];
});

const record = defineHandler({
  name: 'record',
  source: copies,
  subscription: 'record',
  handle: ({ payload }) => (copied.push([currentTenant(), payload]), success()),
});

function allPlugins() {
  const reporter = errorReporter(async ({ message }, tags) => void reports.push({ message, ...tags }));
  return [tenantContext(), claimCheck(blobs, 1_000), reporter];
}

async function start({ handlers = [], ...options }: Partial<TestRuntimeOptions>) {
  const kit = await testRuntime({ ...options, handlers: [...handlers, record], plugins: allPlugins() });
  onTestFinished(() => kit.close());
  const publish = (tenant: string | undefined, payload: string) =>
    withTenant(tenant, () => kit.runtime.publisher(scans).publish(payload));
  return { kit, publish };
}

it.each([
  ['claim check', () => claimCheck(new MemoryBlobStore())],
  ['error reporter', () => errorReporter(() => Promise.resolve())],
  ['tenant context', tenantContext],
])('the %s passes checkPlugin', async (_, newPlugin) => {
  expect(await checkPlugin(newPlugin)).toEqual([]);
});

it.each([false, true])('a failed blob read is retried with its tenant (retryTopic: %s)', async (retryTopic) => {
  const scan = defineHandler({ ...scanning, retryTopic, handle: ({ payload }) => success(copies.message(payload)) });
  const { kit, publish } = await start({ handlers: [scan] });
  blobs.failingReads = 1;

  await publish('acme', LARGE);
  await kit.advanceBy(5_000);

  expect(kit.outcomes().map(({ outcome }) => outcome)).toEqual(['retry', 'success', 'success']);
  expect(copied).toEqual([['acme', LARGE]]);
  expect([blobs.blobs.size, reports]).toEqual([1, []]);
});

it('a payload that looks like a reference arrives unchanged', async () => {
  const anything = topic('anything');
  const received: unknown[] = [];
  const handle = ({ payload }: Delivery): Outcome => (received.push(payload), success());
  const { kit } = await start({ handlers: [defineHandler({ ...scanning, source: anything, handle })] });
  const lookalike = { $claimCheck: 'a'.repeat(64) };

  await kit.runtime.publisher(anything).publish(lookalike);
  await kit.settled();

  expect(received).toEqual([lookalike]);
});

it('each message of a batch keeps its own tenant and payload', async () => {
  const batches: unknown[] = [];
  const scan = defineHandler({
    ...scanning,
    batch: { maxMessages: 3 },
    handle: (deliveries) => {
      batches.push([currentTenant(), deliveries.length]);
      return new Map(
        deliveries.map((each) => [
          each,
          each.payload === 'torn' ? poison('torn') : success(copies.message(each.payload)),
        ]),
      );
    },
  });
  const { kit, publish } = await start({ handlers: [scan] });

  await Promise.all([publish('acme', LARGE), publish('globex', 'small'), publish('acme', 'torn')]);
  await kit.advanceBy(5_000);

  expect(batches).toEqual([[undefined, 3]]);
  expect(copied.toSorted()).toEqual([
    ['acme', LARGE],
    ['globex', 'small'],
  ]);
  expect(reports).toEqual([{ message: 'torn', handler: 'scan', cause: 'poison', tenant: 'acme' }]);
});

it('an outbox message keeps the tenant of the request that added it', async () => {
  const outbox = memoryOutbox();
  const { kit } = await start({ outbox });
  const tx = outbox.begin();

  withTenant('acme', () => outbox.add(tx, copies.message(LARGE)));
  withTenant('globex', () => outbox.add(tx, copies.message('small')));
  tx.commit();
  await kit.advanceBy(5_000);

  expect(copied.toSorted()).toEqual([
    ['acme', LARGE],
    ['globex', 'small'],
  ]);
  expect(blobs.blobs.size).toBe(1);
});

it('a workflow passes its tenant to its steps, children and messages, and its bug is reported', async () => {
  const shared = { version: 1, input: z.string() };
  const child = defineWorkflow({ ...shared, name: 'child', run: (flow) => flow.step('read', () => currentTenant()) });
  const parent = defineWorkflow({
    ...shared,
    name: 'parent',
    triggers: [startOn(scans, { id: () => 'triggered' })],
    async run(flow, text) {
      const tenant = await flow.child(child, text, { id: flow.id });
      await flow.publish(copies, text);
      throw new TypeError(`${tenant} has no address`);
    },
  });
  const { kit, publish } = await start({ workflows: { store: memoryWorkflowStore(), definitions: [parent, child] } });

  await withTenant('acme', () => kit.workflows.start(parent, { id: 'called', input: LARGE }));
  await publish('globex', LARGE);
  await kit.advanceBy(5_000);

  expect(copied.toSorted()).toEqual([
    ['acme', LARGE],
    ['globex', LARGE],
  ]);
  const blocked = (id: string, tenant: string) => ({
    workflow: 'parent',
    id,
    status: 'blocked',
    tenant,
    message: expect.stringContaining(`${tenant} has no address`) as string,
  });
  expect(reports).toHaveLength(2);
  expect(reports).toContainEqual(blocked('called', 'acme'));
  expect(reports).toContainEqual(blocked('triggered', 'globex'));
});

it("a workflow's messages and remote step requests may exceed the broker's size limit", async () => {
  const huge = 'x'.repeat(6 * 1024 * 1024);
  const scan = defineHandler({ ...scanning, handle: (delivery) => stepResult(delivery, delivery.payload.length) });
  const archive = defineWorkflow({
    name: 'archive',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.publish(copies, huge);
      return flow.step('scan', { topic: scans, input: huge, result: z.number() });
    },
  });
  const { kit } = await start({
    handlers: [scan],
    workflows: { store: memoryWorkflowStore(), definitions: [archive] },
  });

  await withTenant('acme', () => kit.workflows.start(archive, { id: '1', input: null }));
  await kit.advanceBy(5_000);

  expect(await kit.workflows.handle(archive, '1').result()).toBe(huge.length);
  expect(copied).toEqual([['acme', huge]]);
});

it('@RequiresTenant applies to a method or to a whole class', async () => {
  @Handler()
  class Mixed {
    @RequiresTenant()
    @Subscribe(scans, { subscription: 'strict' })
    strict(): Outcome {
      return success();
    }

    @Subscribe(scans, { subscription: 'lenient' })
    lenient(): Outcome {
      return success();
    }
  }
  @RequiresTenant()
  @Handler({ subscription: 'all' })
  class Strict {
    @Subscribe(scans)
    handle(): Outcome {
      return success();
    }
  }
  const { kit, publish } = await start({ handlers: [Mixed, Strict] });

  await publish('acme', 'a');
  await publish(undefined, 'b');
  await kit.settled();

  const letters = kit.deadLetters(scans).map(({ handler, payload }) => [handler, payload]);
  expect(letters.toSorted()).toEqual([
    ['Mixed.strict', 'b'],
    ['Strict.handle', 'b'],
  ]);
});

it.each(['handler', 'source'] as const)('a redrive via "%s" restores the payload and the tenant', async (via) => {
  let isFixed = false;
  const handle = ({ payload }: Delivery<string>): Outcome =>
    isFixed ? success(copies.message(payload)) : poison('bug');
  const handlers = [defineHandler({ ...scanning, handle }), record];
  const transport = embedded();
  const { runtime } = await startApplication({ handlers, plugins: allPlugins() }, transport);
  onTestFinished(async () => {
    await runtime.close();
  });
  await withTenant('acme', () => runtime.publisher(scans).publish(LARGE));
  await expect.poll(() => reports).toEqual([{ message: 'bug', handler: 'scan', cause: 'poison', tenant: 'acme' }]);
  isFixed = true;

  const letters = new DeadLetters({
    transport: embedded({ broker: transport.broker }),
    handlers,
    plugins: allPlugins(),
  });
  await letters.redrive({ handler: 'scan', via });

  await expect.poll(() => copied).toEqual([['acme', LARGE]]);
});

it('the error reporter reports a handler that stops the worker', async () => {
  const { kit, publish } = await start({ handlers: [defineHandler({ ...scanning, handle: () => fatal('corrupt') })] });

  await publish('acme', 'a');
  await kit.settled();

  expect(reports).toEqual([{ message: 'corrupt', handler: 'scan', cause: 'fatal', tenant: 'acme' }]);
});

it('closing waits for a pending error report', async () => {
  let finishSending = (): void => undefined;
  const reporter = errorReporter(() => new Promise((resolve) => (finishSending = resolve)));
  const kit = await testRuntime({
    handlers: [defineHandler({ ...scanning, handle: () => poison('bug') })],
    plugins: [reporter],
  });
  await kit.publish(scans, 'a');
  await kit.settled();

  const draining = kit.runtime.drain();
  await kit.settled();
  expect(kit.runtime.state).toBe('draining');
  finishSending();

  expect(await draining).toMatchObject({ complete: true });
  await kit.close();
});
