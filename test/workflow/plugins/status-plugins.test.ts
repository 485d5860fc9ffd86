// Plugins see workflows end or stop, add attributes to their starts, and cannot damage their events.
import { aesGcmCodec, type LogFields, type Plugin, type WorkflowCodec, type WorkflowStatusReport } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const HOUR_MS = 3_600_000;
const once = { redelivery: { maxDeliveries: 1 } };

function fail(message: string): never {
  throw new Error(message);
}

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  async run(flow, ending) {
    flow.setAttributes({ phase: 'started' });
    await flow.step('reserve', () => 1, {
      compensate: { ...once, run: () => ending === 'stuck' && fail('no refund') },
    });
    if (ending === 'blocked') throw new TypeError('secret has no address');
    if (ending === 'failed' || ending === 'stuck') fail('declined');
    if (ending !== 'completed') await flow.signal('never');
    return 'done';
  },
});
const parent = defineWorkflow({
  name: 'parent',
  version: 1,
  input: z.null(),
  run: async (flow) => [await flow.child(order, 'completed', { id: 'c' }), await flow.signal('go', { timeoutMs: 1 })],
});

function start(...plugins: Plugin[]) {
  return startWithCodec(undefined, ...plugins);
}

async function startWithCodec(workflowCodec: WorkflowCodec | undefined, ...plugins: Plugin[]) {
  const lines: [string, LogFields | undefined][] = [];
  const keep = (message: string, fields?: LogFields): void => void lines.push([message, fields]);
  const store = memoryWorkflowStore();
  const kit = await testRuntime({
    plugins,
    workflowCodec,
    logger: { debug: () => undefined, info: () => undefined, warn: keep, error: keep },
    workflows: { store, definitions: [order, parent], redact: [/secret/g] },
    workflowStore: store,
  });
  onTestFinished(() => kit.close());
  return { kit, lines, store };
}

it.each([
  ['completed', undefined],
  ['failed', 'declined'],
  ['blocked', 'has no address'],
  ['stuck', 'no refund'],
  ['cancelled', 'cancelled'],
  ['terminated', 'terminated'],
])('onWorkflowStatus is called once for a workflow that is %s', async (status, message) => {
  const reports: WorkflowStatusReport[] = [];
  const { kit } = await start({ name: 'p', onWorkflowStatus: (report) => void reports.push(report) });
  const handle = await kit.workflows.start(order, { id: 'A', input: status });
  await kit.settled();
  if (status === 'cancelled') await handle.cancel();
  if (status === 'terminated') await handle.terminate();
  await kit.advanceBy(HOUR_MS);
  if (status === 'blocked' || status === 'stuck') await handle.signal('other', null);
  await kit.advanceBy(HOUR_MS);

  expect(reports).toMatchObject([{ workflow: { name: 'order', id: 'A' }, status, attributes: { phase: 'started' } }]);
  expect(reports[0]?.error?.message).toEqual(message && expect.stringContaining(message));
  expect(`${reports[0]?.error?.message} ${reports[0]?.error?.stack}`).not.toContain('secret');
});

it('the report of a blocked workflow has the bug as its cause', async () => {
  const reports: WorkflowStatusReport[] = [];
  const { kit } = await start({ name: 'p', onWorkflowStatus: (report) => void reports.push(report) });

  await kit.workflows.start(order, { id: 'A', input: 'blocked' });
  await kit.settled();

  expect(reports[0]?.error?.cause).toMatchObject({
    name: 'TypeError',
    message: '[redacted] has no address',
    stack: expect.stringContaining('status-plugins.test.ts') as string,
  });
});

it('an error in onWorkflowStatus is logged and does not affect the workflow', async () => {
  const { kit, lines } = await start({ name: 'p', onWorkflowStatus: () => fail('reporter is down') });

  const handle = await kit.workflows.start(order, { id: 'A', input: 'completed' });
  await kit.settled();

  expect(await handle.result()).toBe('done');
  expect(lines).toMatchObject([['plugin hook failed', { plugin: 'p', hook: 'onWorkflowStatus' }]]);
});

it('onCreate adds attributes to a start that travels through the topic, and onReceive does not see it', async () => {
  const onReceive = vi.fn<() => undefined>();
  const { kit, store } = await start({ name: 'p', onReceive, onCreate: ({ kind, name }) => ({ [kind]: name }) });
  vi.spyOn(store, 'start').mockRejectedValueOnce(new Error('connection lost'));

  const handle = await kit.workflows.start(order, { id: 'A', input: 'completed', attributes: { own: 'kept' } });
  await kit.settled();

  expect((await handle.describe())?.attributes).toEqual({ workflow: 'order', own: 'kept', phase: 'started' });
  expect(onReceive).not.toHaveBeenCalled();
});

it.each<[string, NonNullable<Plugin['aroundPublish']>]>([
  ['replaces', ({ topic, message }, next) => next({ topic, message: { ...message, payload: Buffer.from('{}') } })],
  ['overwrites', (request, next) => (request.message.payload?.fill(0), next(request))],
])(
  'with workflowCodec, workflows run if a plugin %s every payload, and the worker warns once',
  async (_, aroundPublish) => {
    const flags = new Set<boolean | undefined>();
    const inner: Plugin = {
      name: 'inner',
      aroundPublish: (each, next) => (flags.add(each.isWorkflowEvent), next(each)),
    };
    const codec = aesGcmCodec({ keys: { k1: Buffer.alloc(32).toString('base64') }, encryptWith: 'k1' });
    const { kit, lines } = await startWithCodec(codec, { name: 'p', aroundPublish }, inner);

    const handle = await kit.workflows.start(parent, { id: 'A', input: null });
    await kit.advanceBy(HOUR_MS);

    expect(await handle.describe()).toMatchObject({ status: 'completed' });
    expect(flags).toEqual(new Set([true]));
    expect(lines).toMatchObject([[expect.stringContaining('made a workflow event unreadable'), { plugin: 'p' }]]);
  },
);

it('without workflowCodec, a start rejects if a plugin encrypts its event', async () => {
  const { kit } = await start({
    name: 'p',
    aroundPublish: (each, next) => (each.message.payload?.fill(0), next(each)),
  });

  await expect(kit.workflows.start(parent, { id: 'A', input: null })).rejects.toThrow('set "workflowCodec"');
  expect(await kit.workflows.list()).toEqual([]);
});

it('a start rejects if a plugin makes its event invalid', async () => {
  const payload = Buffer.from(JSON.stringify({ v: 1, id: 'A', kind: 'start', attributes: { tenant: 5 } }));
  const { kit } = await start({
    name: 'p',
    aroundPublish: ({ topic, message }, next) => next({ topic, message: { ...message, payload } }),
  });

  await expect(kit.workflows.start(order, { id: 'A', input: 'completed' })).rejects.toMatchObject({
    code: 'PUBLISH_REFUSED',
  });
});
