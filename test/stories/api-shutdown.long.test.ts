// "Shut the API down" of docs/guides/workflow-client.md, with a real HTTP server.
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Runtime, consoleLogger, systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const logger = consoleLogger({ level: 'silent' });
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  signals: { packed: z.string() },
  run: (flow) => flow.signal('packed'),
});

/** Returns once a request is waiting for the result of its workflow. */
async function startRequest() {
  const [broker, store] = [new EmbeddedBroker({ clock: systemClock }), memoryWorkflowStore()];
  const connect = () => Runtime.start({ transport: embedded({ broker }), handlers: [], logger });
  const [workerRuntime, runtime] = [await connect(), await connect()];
  const worker = await Workflows.start({ runtime: workerRuntime, store, definitions: [order] });
  const client = await WorkflowClient.connect({ runtime, store, contracts: [order] });
  const server = createServer((_, response) => {
    void client
      .start(order, { id: 'A-1', input: null })
      .then((handle) => handle.result())
      .catch(() => 'error')
      .then((body) => response.setHeader('connection', 'close').end(body));
  });
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await Promise.all([runtime.close(), workerRuntime.close()]);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const answer = fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).then(
    (response) => response.text(),
    () => 'disconnected',
  );
  await expect.poll(() => worker.describe(order, 'A-1'), { timeout: 20_000 }).toBeDefined();
  return { server, runtime, worker, answer };
}

async function shutDown(server: Server, runtime: Runtime) {
  await new Promise((resolve) => server.close(resolve));
  await runtime.drain();
}

it('a request in flight gets its answer if the server closes before the runtime', async () => {
  const { server, runtime, worker, answer } = await startRequest();
  const shutdown = shutDown(server, runtime);
  await worker.signal(order, 'A-1', 'packed', 'shipped');

  expect(await answer).toBe('shipped');
  await shutdown;
  expect(runtime.state).toBe('closed');
});

it('a request in flight fails if the runtime closes first', async () => {
  const { runtime, answer } = await startRequest();
  await runtime.drain();

  expect(await answer).toBe('error');
});

it('a request that keeps waiting holds the shutdown until its connection is closed, and its workflow continues', async () => {
  const { server, runtime, worker, answer } = await startRequest();
  const shutdown = shutDown(server, runtime);
  expect((await worker.describe(order, 'A-1'))?.status).toBe('running');
  expect(runtime.state).toBe('running');

  server.closeAllConnections();
  await shutdown;
  await worker.signal(order, 'A-1', 'packed', 'shipped');

  expect([await answer, await worker.handle(order, 'A-1').result()]).toEqual(['disconnected', 'shipped']);
});
