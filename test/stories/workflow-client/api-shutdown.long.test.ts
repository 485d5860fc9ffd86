// "Shut the API down" of docs/guides/workflows/workflow-client.md, with a real HTTP server.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PulseworkError, Runtime, consoleLogger, systemClock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { loadRecipe } from '../support/runbook-commands.js';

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
  const broker = new EmbeddedBroker({ clock: systemClock });
  const store = memoryWorkflowStore();
  const connect = () => Runtime.start({ transport: embedded({ broker }), handlers: [], logger });
  const workerRuntime = await connect();
  const runtime = await connect();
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

const chat = defineWorkflow({
  name: 'answer',
  version: 1,
  input: z.null(),
  streams: { tokens: z.string() },
  async run(flow) {
    flow.write('tokens', 'first');
    await flow.signal('continue');
    flow.write('tokens', 'second');
  },
});

/** Runs the stream route and the shutdown as the guides print them. The test sends the signal and ends the timer. */
async function serveTokens(runtime: Runtime, client: WorkflowClient) {
  const api = { terminate: () => Promise.resolve(), reachDeadline: (): void => undefined, isPoolOpen: true };
  // Each import of the two samples finds its names here.
  const require = () => ({ once, PulseworkError, Answer: chat, runtime });
  const { sendTokens } = loadRecipe('workflow-streams', 'send-tokens.ts', {
    require,
    client,
    console: { error: () => undefined },
  }) as { sendTokens: (id: string, request: IncomingMessage, response: ServerResponse) => Promise<unknown> };
  const server = createServer((request, response) => void sendTokens('chat', request, response));
  onTestFinished(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  loadRecipe('workflow-client', 'shutdown.ts', {
    require,
    server,
    pool: { end: () => (api.isPoolOpen = false) },
    process: { once: (_: string, listener: () => Promise<void>) => (api.terminate = listener) },
    setTimeout: (callback: () => void) => ((api.reachDeadline = callback), { unref: () => undefined }),
  });
  return { api, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

it('an open stream holds the shutdown until its deadline, and continues in another process', async () => {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const store = memoryWorkflowStore();
  async function connect() {
    const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [], logger });
    onTestFinished(async () => {
      await runtime.close();
    });
    return runtime;
  }
  const serve = async (runtime: Runtime) =>
    serveTokens(runtime, await WorkflowClient.connect({ runtime, store, contracts: [chat] }));
  const worker = await Workflows.start({ runtime: await connect(), store, definitions: [chat] });
  const oldRuntime = await connect();
  const old = await serve(oldRuntime);
  const next = await serve(await connect());
  await worker.start(chat, { id: 'chat', input: null });
  const reader = (await fetch(old.url)).body!.pipeThrough(new TextDecoderStream()).getReader();
  const { value: firstEvent = '' } = await reader.read();
  expect(firstEvent).toContain('"first"');

  const shutdown = old.api.terminate();
  expect((await worker.describe(chat, 'chat'))?.status).toBe('running');
  expect([oldRuntime.state, old.api.isPoolOpen]).toEqual(['running', true]);
  old.api.reachDeadline();
  // The browser receives neither "end" nor "gone", so it reconnects.
  await expect(reader.read()).rejects.toThrow('terminated');
  await shutdown;
  expect([oldRuntime.state, old.api.isPoolOpen]).toEqual(['closed', false]);

  await worker.signal(chat, 'chat', 'continue');
  const headers = { 'last-event-id': /^id: (.*)$/m.exec(firstEvent)![1]! };
  const rest = await (await fetch(next.url, { headers })).text();
  expect(rest.match(/first|second|event: \w+|completed/g)).toEqual(['second', 'event: end', 'completed']);
});
