// A worker with a workflow codec reports processes that write workflow data without it.
import { Runtime, defineHandler, minutes, type RuntimeOptions } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore, stepResult } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { testCodec } from '../../support/workflow/test-codec.js';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  signals: { pay: z.string() },
  async run(flow) {
    return flow.step('charge', { topic: 'charges', input: await flow.signal('pay') });
  },
});
const charges = defineHandler({
  name: 'charges',
  source: 'charges',
  subscription: 'charges',
  handle: (delivery) => stepResult(delivery, 'SECRET reply'),
});

function deployment() {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const store = memoryWorkflowStore();
  const lines: string[] = [];
  const log = (message: string, fields?: object): void => void lines.push(JSON.stringify({ message, ...fields }));
  const logger = { debug: () => undefined, info: () => undefined, warn: log, error: log };
  const finish = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, clock.advanceBy(10_000)]))[0];
  const startProcess = async (options: Partial<RuntimeOptions>): Promise<Runtime> => {
    const runtime = await finish(Runtime.start({ transport: embedded({ broker }), handlers: [], logger, ...options }));
    onTestFinished(async () => {
      await finish(runtime.close());
    });
    return runtime;
  };
  return {
    clock,
    lines,
    finish,
    startProcess,
    warnings: () => lines.map((line) => JSON.parse(line) as unknown),
    startWorker: async () => {
      const runtime = await startProcess({ workflowCodec: testCodec() });
      await finish(Workflows.start({ runtime, store, definitions: [order] }));
    },
    connect: async (options: Partial<RuntimeOptions> = {}) =>
      finish(WorkflowClient.connect({ runtime: await startProcess(options), store, contracts: [order] })),
  };
}

it('a worker warns at most every 10 minutes about unencoded workflow data from a client without the codec', async () => {
  const { clock, lines, finish, warnings, startWorker, connect } = deployment();
  await startWorker();
  const client = await connect();

  const handle = await finish(client.start(order, { id: 'a', input: 'SECRET' }));
  await finish(client.start(order, { id: 'b', input: 'SECRET' }));
  expect(warnings()).toMatchObject([{ workflow: 'order', id: 'a', event: 'start', foundIn: 'store' }]);
  expect(lines[0]).toMatch(/workflow data is not encoded; set the .*workflowCodec/);

  await clock.advanceBy(minutes(10));
  await finish(handle.signal('pay', 'SECRET'));
  expect(lines).toHaveLength(2);
  expect(lines.join()).not.toContain('SECRET');
});

it('a worker with a codec warns about an unencoded signal, but not about an unencoded input stored before the worker started', async () => {
  const { finish, warnings, startWorker, connect } = deployment();
  const client = await connect();
  const handle = await finish(client.start(order, { id: 'a', input: 'old' }));
  await startWorker();
  expect(warnings()).toEqual([]);

  await finish(handle.signal('pay', 'new'));
  expect(warnings()).toMatchObject([{ id: 'a', event: 'signal', foundIn: 'store' }]);
});

it.each([
  { hasCodec: false, workflowCodec: undefined, expected: [{ id: 'a', event: 'step-done', foundIn: 'topic' }] },
  { hasCodec: true, workflowCodec: testCodec(), expected: [] },
])(
  "a worker warns about a remote step's reply only if the replying service lacks the codec (service has codec: $hasCodec)",
  async (example) => {
    const { finish, warnings, startProcess, startWorker, connect } = deployment();
    await startProcess({ handlers: [charges], workflowCodec: example.workflowCodec });
    await startWorker();
    const client = await connect({ workflowCodec: testCodec() });

    const handle = await finish(client.start(order, { id: 'a', input: 'SECRET' }));
    await finish(handle.signal('pay', 'SECRET'));

    expect(await finish(handle.result())).toBe('SECRET reply');
    expect(warnings()).toMatchObject(example.expected);
  },
);
