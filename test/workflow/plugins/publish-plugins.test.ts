// Publish plugins apply to workflow events, whether the store or the broker carries them.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Runtime, consoleLogger, type Plugin, type PublishRequest } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const common = { version: 1, input: z.null() };
const child = defineWorkflow({ ...common, name: 'child', run: (flow) => flow.step('work', () => 'done') });
const parent = defineWorkflow({
  ...common,
  name: 'parent',
  run: async (flow) => [await flow.signal('go'), await flow.child(child, null, { id: 'c' })],
});
const timed = defineWorkflow({
  ...common,
  name: 'timed',
  run: async (flow) => (await flow.signal('go', { timeoutMs: 1 })) ?? 'timed out',
});
const first = { id: '1', input: null };

async function startWith(aroundPublish: NonNullable<Plugin['aroundPublish']>, store = memoryWorkflowStore()) {
  const plugins = [{ name: 'context', aroundPublish }];
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], plugins, logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  return Workflows.start({ runtime, store, definitions: [parent, child, timed] });
}

function eventOf({ message }: PublishRequest): { kind: string; attributes?: { tenant?: string } } {
  return JSON.parse(Buffer.from(message.payload ?? []).toString()) as { kind: string };
}

/** Appends to the attribute, so that a second call shows. */
function withTenant(request: PublishRequest, tenant = 'none'): PublishRequest {
  const event = eventOf(request);
  if (event.kind !== 'start') return request;
  const attributes = { tenant: (event.attributes?.tenant ?? '') + tenant };
  return {
    ...request,
    message: { ...request.message, payload: Buffer.from(JSON.stringify({ ...event, attributes })) },
  };
}

it('attributes that a publish plugin adds to a workflow start are visible in describe() immediately', async () => {
  const tenant = new AsyncLocalStorage<string>();
  onTestFinished(() => tenant.disable());
  const workflows = await startWith((request, next) => next(withTenant(request, tenant.getStore())));
  const handle = await tenant.run('acme', () => workflows.start(parent, first));

  expect(await handle.describe()).toMatchObject({ attributes: { tenant: 'acme' } });
});

it('a publish plugin is called for workflow starts, signals and child completion events', async () => {
  const kinds = new Set<string>();
  const workflows = await startWith((request, next) => {
    kinds.add(eventOf(request).kind);
    return next(withTenant(request, 'acme'));
  });
  const handle = await workflows.start(parent, first);
  await handle.signal('go', new Date(5));

  expect(await handle.result()).toEqual([new Date(5), 'done']);
  expect(kinds).toEqual(new Set(['start', 'signal', 'child-ended']));
  expect(await workflows.describe(child, 'c')).toMatchObject({ attributes: { tenant: 'acme' } });
});

it('a publish plugin runs only once when a workflow start falls back to the broker after a store failure', async () => {
  const store = memoryWorkflowStore();
  vi.spyOn(store, 'start').mockRejectedValueOnce(new Error('connection lost'));
  const workflows = await startWith((request, next) => next(withTenant(request, 'acme')), store);
  const handle = await workflows.start(child, first);
  await handle.result();

  expect(await handle.describe()).toMatchObject({ attributes: { tenant: 'acme' } });
});

it('a publish plugin that throws makes workflows.start reject, and no workflow is created', async () => {
  const workflows = await startWith(() => Promise.reject(new Error('no tenant')));

  await expect(workflows.start(child, first)).rejects.toThrow('no tenant');
  expect(await workflows.describe(child, '1')).toBeUndefined();
});

it("a workflow's signal wait still times out when a publish plugin rejects every event except the start", async () => {
  const workflows = await startWith((request, next) =>
    eventOf(request).kind === 'start' ? next(request) : Promise.reject(new Error('no tenant')),
  );
  const handle = await workflows.start(timed, first);

  expect(await handle.result()).toBe('timed out');
});
