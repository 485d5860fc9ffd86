// Turning the workflow codec on, rotating its keys, and workers that cannot decode.
import {
  Runtime,
  aesGcmCodec,
  brokerMessageKey,
  consoleLogger,
  defineHandler,
  effects,
  minutes,
  success,
  type Plugin,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import {
  memoryOutbox,
  replayHistory,
  testWorkflow,
  type MemoryOutboxTransaction,
  type TestWorkflowOptions,
} from 'pulsework/testing';
import { defineWorkflow, stepResult, workflowEvents } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { testCodec } from '../../support/workflow/test-codec.js';

const collect = defineWorkflow({
  name: 'collect',
  version: 1,
  input: z.string(),
  signals: { add: z.unknown() },
  async run(flow, first) {
    const parts: unknown[] = [first];
    while (parts.length < 4) {
      const part = await flow.signal('add');
      parts.push(await flow.step('copy', () => part));
    }
    return parts;
  },
});

function logging() {
  const lines: string[] = [];
  return { lines, logger: consoleLogger({ level: 'warn', write: (line) => void lines.push(line) }) };
}

it('a workflow started without a codec continues after a codec is added and after its key is rotated', async () => {
  await using test = await testWorkflow(collect);
  await test.start(collect, { id: 'a', input: 'plain' });
  await test.signal(collect, 'a', 'add', 1n);
  await test.restart(collect, { workflowCodec: testCodec('k1') });
  await test.signal(collect, 'a', 'add', new Date(5));
  await test.restart(collect, { workflowCodec: testCodec('k2', 'k1') });
  await test.signal(collect, 'a', 'add', { $pulsework: 'encoded', value: 'user data' });
  const expected = ['plain', 1n, new Date(5), { $pulsework: 'encoded', value: 'user data' }];
  expect(await test.result(collect, 'a')).toEqual(expected);
  await replayHistory(collect, await test.history(collect, 'a'));
  expect(test.steps).toHaveLength(3);
});

it.each([
  { workflowCodec: undefined, cause: 'workflow data is encoded; set the' },
  { workflowCodec: testCodec('k2'), cause: 'add that key to' },
])(
  'a worker that cannot decode a workflow defers its events until a worker with the right codec applies them ($cause)',
  async ({ workflowCodec, cause }) => {
    await using test = await testWorkflow(collect, { workflowCodec: testCodec('k1') });
    await test.start(collect, { id: 'a', input: 'first' });
    const restore = test.isolateStore();
    await test.start(collect, { id: 'c', input: 'on the topic' });
    test.kill();
    restore();

    const { lines, logger } = logging();
    await test.restart(collect, { workflowCodec, logger });
    expect(lines.filter((line) => line.includes('workflow event deferred')).join()).toContain(cause);
    await test.start(collect, { id: 'b', input: 'readable' });
    await expect(test.workflows.handle(collect, 'a').result()).rejects.toThrow(cause);
    await expect(test.history(collect, 'a')).rejects.toMatchObject({ code: 'STORE_FORMAT_UNKNOWN' });
    expect((await test.workflows.list()).map(({ id }) => id)).toEqual(['a', 'b']);

    await test.restart(collect, { workflowCodec: testCodec('k1', 'k2') });
    for (const id of ['a', 'c']) for (const part of [1, 2, 3]) await test.signal(collect, id, 'add', part);
    expect(await test.result(collect, 'a')).toEqual(['first', 1, 2, 3]);
    expect(await test.result(collect, 'c')).toEqual(['on the topic', 1, 2, 3]);
    expect(await test.deadLetters(collect)).toEqual([]);
  },
);

it('a worker without the codec runs no step of an encoded workflow', async () => {
  await using test = await testWorkflow(collect, { workflowCodec: testCodec() });
  await test.start(collect, { id: 'a', input: 'first' });
  const { lines, logger } = logging();
  await test.restart(collect, { logger });
  for (const part of [1, 2, 3]) await test.signal(collect, 'a', 'add', part);
  expect(test.steps).toEqual([]);
  expect(lines.join()).toContain('workflow data is encoded');
  await test.restart(collect, { workflowCodec: testCodec() });
  expect(await test.result(collect, 'a')).toEqual(['first', 1, 2, 3]);
});

it("a workflow's encoded outgoing message is not published until a worker with the codec runs", async () => {
  const announce = defineWorkflow({
    name: 'announce',
    version: 1,
    input: z.string(),
    run: (flow, text) => flow.publish('news', text),
  });
  const refusing: Plugin = {
    name: 'refusing',
    aroundPublish: (request, next) =>
      request.topic.endsWith('news') ? Promise.reject(new Error('no')) : next(request),
  };
  await using test = await testWorkflow(announce, { workflowCodec: testCodec(), plugins: [refusing] });
  await test.start(announce, { id: 'a', input: 'hello' });
  const replaceWorker = async (options: TestWorkflowOptions): Promise<void> => {
    test.kill();
    await test.advanceBy(minutes(1));
    await test.restart(announce, options);
  };
  const { lines, logger } = logging();
  await replaceWorker({ logger });
  expect(lines.join()).toContain('workflow data is encoded');
  expect(await test.published('news')).toEqual([]);
  await replaceWorker({ workflowCodec: testCodec() });
  expect(await test.published('news')).toEqual(['hello']);
});

it('a workflow with a remote step, a child workflow and an aroundPublish plugin completes when workflowCodec is set', async () => {
  const inner = defineWorkflow({
    name: 'inner',
    version: 1,
    input: z.number(),
    run: (flow, input) => flow.step('double', { topic: 'doubles', input }),
  });
  const outer = defineWorkflow({
    name: 'outer',
    version: 1,
    input: z.number(),
    run: (flow, n) => flow.child(inner, n),
  });
  const doubles = defineHandler({
    name: 'doubles',
    source: 'doubles',
    subscription: 'doubles',
    payload: z.number(),
    handle: (delivery) => stepResult(delivery, 2 * delivery.payload),
  });
  const plugins: Plugin[] = [{ name: 'passing', aroundPublish: (request, next) => next(request) }];
  await using test = await testWorkflow([outer, inner], { workflowCodec: testCodec(), plugins, handlers: [doubles] });
  await test.start(outer, { id: 'a', input: 21 });
  expect(await test.result(outer, 'a')).toBe(42);
});

it("a remote step's reply is encoded with the workflow codec even when a process without the codec relays it from an outbox", async () => {
  const outbox = memoryOutbox();
  const inbox = effects<MemoryOutboxTransaction>({
    key: brokerMessageKey,
    scope: 'inbox',
    store: outbox.effects(),
    ttlMs: minutes(60),
  });
  const handler = defineHandler({
    name: 'jobs',
    source: 'jobs',
    subscription: 'jobs',
    effects: inbox,
    handle(delivery) {
      outbox.add(inbox.transaction(delivery), ...stepResult(delivery, 'SECRET').messages);
      return success();
    },
  });
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('job', { topic: 'jobs', input: 1 }),
  });
  await outbox.open();
  await using test = await testWorkflow(job, { workflowCodec: testCodec(), handlers: [handler] });
  test.broker.createSubscription('pulsework-workflow-job', 'search');
  await test.start(job, { id: 'a', input: null });
  const transport = embedded({ broker: test.broker });
  const starting = Runtime.start({ transport, handlers: [], outbox, logger: logging().logger });
  await test.advanceBy(minutes(1));
  expect(await test.result(job, 'a')).toBe('SECRET');
  expect(await test.published('pulsework-workflow-job')).toMatchObject([{ v: 2, kind: 'step-done' }]);
  await Promise.all([(await starting).close(), test.advanceBy(minutes(1))]);
});

it('a signal whose payload imitates codec-encoded data is dead-lettered and does not block its workflow', async () => {
  await using test = await testWorkflow(collect);
  await test.start(collect, { id: 'a', input: 'first' });
  const event = { v: 1, id: 'a', kind: 'signal', name: 'add', eventId: 'e', payload: { $pulsework: 'encoded' } };
  await test.runtime.publisher(workflowEvents(collect)).publish(event as never);
  await test.advanceBy(minutes(1));
  for (const part of [1, 2, 3]) await test.signal(collect, 'a', 'add', part);
  expect(await test.result(collect, 'a')).toEqual(['first', 1, 2, 3]);
  expect(await test.deadLetters(collect)).toEqual([expect.stringContaining('"$pulsework": "encoded"')]);
});

it('aesGcmCodec uses a new nonce each time, and detects any changed or missing byte', () => {
  const codec = testCodec();
  const plain = Buffer.from('secret');
  const encoded = codec.encode(plain);
  expect(codec.decode(encoded)).toEqual(plain);
  expect(codec.encode(plain)).not.toEqual(encoded);
  for (const at of encoded.keys()) {
    expect(() => codec.decode(encoded.map((byte, i) => (i === at ? byte ^ 1 : byte)))).toThrow(/key|not encrypted/);
    expect(() => codec.decode(encoded.subarray(0, at))).toThrow(/key|not encrypted/);
  }
  const fromBase64 = aesGcmCodec({ keys: { k1: `${Buffer.alloc(32, 'k1').toString('base64')}\n` }, encryptWith: 'k1' });
  expect(fromBase64.decode(encoded)).toEqual(plain);
});

it('aesGcmCodec rejects bad keys without showing them', () => {
  const create = (): unknown => aesGcmCodec({ keys: { a: 'hunter2', b: undefined }, encryptWith: 'hunter2' });
  expect(create).toThrow(/"keys.a" must be 32 bytes.*"keys.b" is not set.*"encryptWith" must be the id/s);
  expect(create).not.toThrow('hunter2');
});
