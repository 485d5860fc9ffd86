// The `status` option in virtual time: reports, pauses for all workers, and failures of the channel.
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { Handler, Subscribe } from 'pulsework/decorators';
import { SERVER_ERROR_NUMBERS, serverError } from '../../../src/pulsar/client/network/server-errors.js';
import { embedded } from '../../../src/embedded.js';
import {
  Runtime,
  TransportError,
  defineHandler,
  fixedBackoff,
  hours,
  idempotent,
  memoryIdempotencyStore,
  poison,
  retry,
  success,
  topic,
  type HandlerDefinition,
  type Outcome,
  type RuntimeOptions,
  type Transport,
} from '../../../src/index.js';
import { buildStatusSummary } from '../../../src/tools/operations/workers/status-summary.js';
import { sendCommand } from '../../../src/tools/operations/workers/worker-commands.js';
import { WorkerStatusWatcher } from '../../../src/tools/operations/workers/worker-status-watcher.js';
import type { TransportObserver } from '../../../src/ports/transport.js';
import type { CommandAction, HandlerIdentity } from '../../../src/handlers/status/report-types.js';
import { decodeReport } from '../../../src/handlers/status/status-messages.js';
import { testRuntime } from '../../../src/testing.js';
import { Workflows, defineWorkflow, memoryWorkflowStore } from '../../../src/workflow.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

const CHARGE = { handler: 'charge', subscription: 'billing' };
const PAUSE = { action: 'pause', reason: 'gateway incident' } as const;
const base = { name: 'charge', source: 'orders', subscription: 'billing', handle: (): Outcome => success() };
const blocking = { ...base, type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' } as const;

function cluster() {
  const world = new World();
  const { clock, broker } = world;
  let workers = 0;
  const whenDone = async <T>(work: Promise<T>): Promise<T> => {
    let isDone = false;
    const ended = work.finally(() => (isDone = true));
    await clock.advanceUntil(() => isDone, { stepMs: 50, maxMs: 60_000 });
    return ended;
  };
  const newWatch = (): WorkerStatusWatcher => {
    const opened = new WorkerStatusWatcher({
      transport: embedded({ broker }),
      clock,
      fullName: (name) => broker.fullName(name),
    });
    onTestFinished(() => opened.close());
    return opened;
  };
  const watch = newWatch();
  onTestFinished(() => world.end());
  return {
    world,
    newWatch,
    start: (handler: HandlerDefinition, options: Partial<RuntimeOptions> = {}) => {
      const random = ++workers / 100;
      return whenDone(world.start({ handlers: [handler], status: true, random: () => random, ...options }));
    },
    send: (action: CommandAction, identity: HandlerIdentity = CHARGE) =>
      whenDone(sendCommand(watch, { ...identity, ...action })),
    summary: () => buildStatusSummary(watch, []),
    warnings: () => world.log.filter(({ level }) => level === 'warn').map(({ message }) => message),
    /** A transport whose status channel the test can break. */
    transportWith: (overrides: (real: Transport) => Partial<Transport>): Transport => {
      const transport = embedded({ broker });
      const own = overrides(embedded({ broker }));
      return Object.assign(transport, own);
    },
  };
}

function recording(handled: unknown[]): HandlerDefinition {
  return defineHandler({ ...base, handle: ({ payload }) => (handled.push(payload), success()) });
}

it('the status lists every worker with its version, and adds up outcomes, latency and waiting retries', async () => {
  const { world, start, summary } = cluster();
  const slowOrFailing = (delayMs: number) =>
    defineHandler({
      ...base,
      redact: [/sk_\w+/],
      redelivery: { backoff: fixedBackoff(60_000) },
      async handle({ payload }) {
        await new Promise<void>((resolve) => world.clock.setTimer(delayMs, resolve));
        return payload === 'busy' ? retry('key sk_live is busy') : success();
      },
    });
  await start(slowOrFailing(10), { status: { version: '1.0.0' } });
  await start(slowOrFailing(400), { status: { version: '1.1.0' } });
  for (let n = 0; n < 40; n++) await world.publish('orders', n < 30 ? 'valid' : 'busy');
  await world.clock.advanceBy(5_500);

  const { workers, handlers } = summary();
  expect(workers.map(({ version, state }) => `${version} ${state}`).sort()).toEqual(['1.0.0 running', '1.1.0 running']);
  expect(handlers).toMatchObject([
    {
      status: {
        label: 'Failing',
        cause: expect.stringContaining('Most common error: key [redacted] is busy') as unknown,
      },
      figures: { workers: 2, totals: { succeeded: 30, retried: 10 }, waitingRetries: 10, latency: { maxMs: 400 } },
    },
  ]);
  expect(JSON.stringify((await world.read('pulsework-status')).map(payloadOf))).not.toContain('sk_live');
});

it('the status reports the correct median latency when only a sample of the handler calls is timed', async () => {
  const { world, start, summary } = cluster();
  const handle = ({ payload }: { readonly payload: unknown }): Outcome | Promise<Outcome> =>
    payload === 0 ? success() : new Promise((resolve) => world.clock.setTimer(10, () => resolve(success())));
  await start(defineHandler({ ...base, concurrency: 500, handle }));
  await world.publishBatch('orders', Array<number>(1_000).fill(0));
  await world.publishBatch('orders', Array<number>(1_500).fill(10));
  await world.clock.advanceBy(5_500);

  expect(summary().handlers[0]?.figures).toMatchObject({ totals: { succeeded: 2_500 }, latency: { p50Ms: 10 } });
});

it('the status shows a worker that stops reporting as missing, even to a new reader, and omits one that shut down gracefully', async () => {
  const { world, start, summary, newWatch, transportWith } = cluster();
  let isCut = false;
  const transport = transportWith((real) => ({
    async publisher(name) {
      const publisher = await real.publisher(name);
      const publish = publisher.publish.bind(publisher);
      publisher.publish = (...args) => (isCut ? new Promise(() => undefined) : publish(...args));
      return publisher;
    },
  }));
  await start(defineHandler(base), { transport, status: { version: 'silent' } });
  const drained = await start(defineHandler(base));
  await world.clock.advanceBy(100);
  expect(summary().workers).toHaveLength(2);

  isCut = true;
  await world.drain(drained);
  const later = newWatch();
  await world.clock.advanceBy(1_000);

  for (const { workers, handlers } of [summary(), buildStatusSummary(later, [])]) {
    expect(workers).toMatchObject([{ version: 'silent', state: 'missing' }]);
    expect(handlers).toMatchObject([{ handler: 'charge', status: { label: 'No workers' } }]);
  }
  await world.clock.advanceBy(5 * 60_000);
  expect(summary().workers).toEqual([]);
});

it('the status of a handler that fails on only one worker names that worker and the error', async () => {
  const { world, start, summary } = cluster();
  await start(defineHandler(base));
  await world.publishBatch('orders', Array<number>(50).fill(0));
  await world.clock.advanceBy(100);
  await start(defineHandler({ ...base, source: [topic('orders'), topic('other')], handle: () => poison('disk full') }));
  await world.publish('other', 1);
  await world.clock.advanceBy(5_500);

  expect(summary().handlers[0]?.status.cause).toMatch(/^On 1 of 2 workers \(\S+\): 1 of 1 run failed.*disk full/);
  expect(summary().handlers[0]?.status.share).toEqual({ affected: 1, total: 2 });
});

it('a pause command pauses the handler on all workers, including workers started later, until a resume command', async () => {
  const { world, start, send, summary } = cluster();
  const handled: unknown[] = [];
  const old = [await start(recording(handled)), await start(recording(handled))];
  const pausedAtMs = world.clock.now();

  expect(await send(PAUSE)).toMatchObject({ confirmed: { length: 2 }, unconfirmed: [] });
  for (const n of [1, 2, 3]) await world.publish('orders', n);
  for (const runtime of old) await world.drain(runtime);
  const fresh = await start(recording(handled));
  fresh.subscription('billing', 'orders').resume();
  await world.clock.advanceBy(10_000);

  expect(handled).toEqual([]);
  expect(summary().handlers).toMatchObject([
    { status: { label: 'Paused' }, pause: { atMs: expect.closeTo(pausedAtMs, -3) as unknown, reason: PAUSE.reason } },
  ]);
  expect(world.backlog('pulsework-control', 'pulsework-control')).toBe(1);
  expect(await send({ action: 'resume' })).toMatchObject({ confirmed: { length: 1 } });
  await world.clock.advanceBy(1_000);
  expect(handled.toSorted()).toEqual([1, 2, 3]);
});

it('a pause applies to class and workflow handlers, but not to a same-named handler on another subscription', async () => {
  @Handler({ subscription: 'shipping' })
  class Shipping {
    @Subscribe(topic('orders'))
    ship(): Outcome {
      return success();
    }
  }
  const { start, send } = cluster();
  const flow = defineWorkflow({ name: 'fulfil', version: 1, input: z.number(), run: async () => undefined });
  await send(PAUSE, { handler: 'Shipping.ship', subscription: 'shipping' });
  await send(PAUSE, { handler: 'charge', subscription: 'other-application' });
  await send(PAUSE, { handler: 'pulsework-workflow-fulfil', subscription: 'pulsework-workflows' });
  const runtime = await start(defineHandler(base), { handlers: [defineHandler(base), Shipping] });
  await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [flow] });

  expect(runtime.health().map(({ handler, state }) => `${handler} ${state}`)).toEqual([
    'charge running',
    'Shipping.ship paused',
    'pulsework-workflow-fulfil paused',
  ]);
});

it('a pause applies to the workers that share a source topic with it, and not to another deployment with the same names', async () => {
  const { world, start, send, summary } = cluster();
  const charge = (...topics: string[]) => defineHandler({ ...base, source: topics.map((name) => topic(name)) });
  const of = (name: string): HandlerIdentity => ({ ...CHARGE, sources: [world.broker.fullName(name)] });
  const runtimes = [await start(charge('staging')), await start(charge('live'))];
  const states = () => runtimes.map((runtime) => runtime.health()[0]?.state);

  expect(await send(PAUSE, of('staging'))).toMatchObject({ confirmed: { length: 1 }, unconfirmed: [] });
  runtimes.push(await start(charge('added', 'staging')));
  expect(states()).toEqual(['paused', 'running', 'paused']);
  expect(summary().handlers.map(({ status }) => status.label)).toEqual(['Paused', 'Running']);

  await send(PAUSE, of('live'));
  await send({ action: 'resume' }, of('staging'));
  expect(states()).toEqual(['running', 'paused', 'running']);
});

it('commands with and without source topics end each other, as in a rolling upgrade', async () => {
  const { world, start, send } = cluster();
  const scoped = { ...CHARGE, sources: [world.broker.fullName('orders')] };
  const runtime = await start(defineHandler(base));
  const states: unknown[] = [];
  for (const [pausing, resuming] of [
    [CHARGE, scoped],
    [scoped, CHARGE],
  ]) {
    await send(PAUSE, pausing);
    states.push(runtime.health()[0]?.state);
    await send({ action: 'resume' }, resuming);
    states.push(runtime.health()[0]?.state);
  }

  expect(states).toEqual(['paused', 'running', 'paused', 'running']);
  expect((await world.read('pulsework-control')).map(payloadOf)).toMatchObject(Array(4).fill({ format: 1, ...CHARGE }));
});

it('a pause lists a consumer without "status" as unconfirmed', async () => {
  const { world, start, send } = cluster();
  const scoped = { ...CHARGE, sources: [world.broker.fullName('orders')] };
  await start(defineHandler(base));
  await start(defineHandler(base), { status: false });
  await world.clock.advanceBy(100);
  const reasons = async () => (await send(PAUSE, scoped)).unconfirmed.map(({ reason }) => reason);
  expect(await reasons()).toEqual([expect.stringContaining('reports no status')]);
});

it.each([
  ['has just crashed', { silentMs: 0, isConnected: false, hasPeer: true }, []],
  ['crashed a minute ago', { silentMs: 60_000, isConnected: false, hasPeer: true }, []],
  ['still has a consumer', { silentMs: 60_000, isConnected: true, hasPeer: true }, ['silent']],
  ['may be reconnecting with all others', { silentMs: 60_000, isConnected: false, hasPeer: false }, ['silent']],
])('a command counts a silent worker only if it may be consuming: it %s', async (_, situation, expected) => {
  const { world, start, send } = cluster();
  const scoped = { ...CHARGE, sources: [world.broker.fullName('orders')] };
  const peer = await start(defineHandler(base));
  await world.clock.advanceBy(100);
  const [report] = (await world.read('pulsework-status')).map(payloadOf) as { handlers: object[] }[];
  if (!situation.hasPeer) await world.drain(peer);
  if (situation.isConnected) {
    await start(defineHandler({ ...base, consumer: { consumerName: 'quiet' } }), { status: false });
  }
  const handlers = [{ ...report?.handlers[0], consumerName: 'quiet' }];
  await world.publish('pulsework-status', { ...report, id: 'silent', handlers }, { key: 'silent' });
  await world.clock.advanceBy(situation.silentMs);

  for (const action of [PAUSE, { action: 'resume' }, { action: 'retry-now', messageId: undefined }] as const) {
    expect((await send(action, scoped)).unconfirmed.map(({ worker }) => worker)).toEqual(expected);
  }
  // Without the sources, the broker cannot be asked.
  expect((await send(PAUSE)).unconfirmed).toMatchObject([{ worker: 'silent' }]);
});

it('a second copy of a command changes nothing, even after many other commands', async () => {
  const { world, start } = cluster();
  const runtime = await start(defineHandler({ ...blocking, handle: () => poison('declined') }));
  for (const n of [1, 2]) await world.publish('orders', n, { key: 'ann' });
  const command = (id: string, action: object) => ({ format: 1, id, atMs: world.clock.now(), ...CHARGE, ...action });
  const repeated = [command('skip', { action: 'skip', keys: { key: 'ann' } }), command('pause', PAUSE)];
  const others = Array.from({ length: 30 }, (_, n) => command(`resume-${n}`, { action: 'resume' }));
  for (const each of [...repeated, ...others, ...repeated]) {
    await world.clock.advanceBy(100);
    await world.publish('pulsework-control', each);
  }
  await world.clock.advanceBy(100);

  expect(runtime.health()[0]).toMatchObject({ pausedBy: [], blocked: 1 });
  expect(await world.read('orders-billing-DLQ')).toHaveLength(1);
});

it("large control messages are not kept, do not displace a worker's own pause, and cause few warnings", async () => {
  const { world, start, send, summary, warnings } = cluster();
  const runtime = await start(defineHandler(base));
  const large = 'x'.repeat(500_000);
  const publish = (n: number, fields: object) =>
    world.publish('pulsework-control', { format: 1, id: `${n}`, atMs: 0, ...CHARGE, ...PAUSE, ...fields });
  await publish(0, { reason: large });
  await world.clock.advanceBy(100);
  expect(summary().handlers[0]?.pause?.reason).toHaveLength(500);

  for (let n = 1; n <= 12; n++) await publish(n, { handler: `${n}${large}` });
  for (let n = 0; n < 100; n++) await publish(n, { id: 'x'.repeat(201) });
  await send({ action: 'release', keys: { all: true } });
  await world.clock.advanceBy(61_000);

  expect(summary().handlers.filter(({ pause }) => pause !== undefined).length).toBeLessThan(5);
  expect(runtime.health()[0]?.state).toBe('paused');
  expect(warnings()).toEqual([
    'subscription paused',
    ...Array(3).fill(expect.stringContaining('invalid')),
    'suppressed repeated log lines',
  ]);
});

it("publishing a command removes old resume commands from the control topic's backlog, but not a pause that is still in force", async () => {
  const { world, send } = cluster();
  for (let n = 0; n < 100; n++) await send({ action: 'resume' });
  await world.clock.advanceBy(hours(25));
  await send(PAUSE);
  await world.clock.advanceBy(hours(100));
  await send({ action: 'resume' }, { handler: 'other', subscription: 'other' });

  expect(world.backlog('pulsework-control', 'pulsework-control')).toBe(2);
});

it('release and skip commands unblock a key on the worker where it is blocked, and a worker started later does not apply them', async () => {
  const { world, start, send, summary } = cluster();
  const handled: unknown[] = [];
  let isBroken = true;
  const handler = defineHandler({
    ...blocking,
    handle: ({ payload }) => (isBroken ? poison('declined') : (handled.push(payload), success())),
  });
  const old = [await start(handler), await start(handler)];
  for (const id of ['ann-1', 'bob-1', 'bob-2', 'cat-1']) await world.publish('orders', id, { key: id.slice(0, 3) });
  await world.clock.advanceBy(5_500);
  expect(summary().handlers).toMatchObject([{ status: { label: 'Blocked' }, figures: { blockedKeys: 3 } }]);

  isBroken = false;
  expect(await send({ action: 'skip', keys: { key: 'bob' } })).toMatchObject({ unblocked: 1, unconfirmed: [] });
  expect(await send({ action: 'release', keys: { all: true } })).toMatchObject({ unblocked: 2 });
  await world.clock.advanceBy(1_000);
  expect(handled.toSorted()).toEqual(['ann-1', 'bob-2', 'cat-1']);

  isBroken = true;
  await world.publish('orders', 'bob-3', { key: 'bob' });
  for (const runtime of old) void runtime.close();
  await world.clock.advanceBy(2_000);
  const fresh = await start(handler);
  await world.clock.advanceBy(1_000);
  expect(fresh.subscription('billing', 'orders').blockedKeys()).toMatchObject([{ key: 'bob' }]);
});

it('a worker that cannot read the control topic starts after 5 s with a warning, and applies a pause command once it can read it', async () => {
  const { world, start, send, summary, warnings, transportWith } = cluster();
  const handled: unknown[] = [];
  let answer!: () => void;
  const answered = new Promise<void>((resolve) => (answer = resolve));
  const transport = transportWith((real) => ({ reader: (...args) => answered.then(() => real.reader!(...args)) }));
  const beforeMs = world.clock.now();
  const runtime = await start(recording(handled), { transport });
  expect(world.clock.now() - beforeMs).toBeCloseTo(5_000, -3);
  await world.publish('orders', 1);

  expect(await send(PAUSE)).toMatchObject({
    confirmed: [],
    unconfirmed: [{ reason: 'the broker did not answer within 5 s' }],
  });
  expect([handled, warnings()]).toEqual([[1], [expect.stringContaining('cannot read the pause state')]]);
  expect(summary().handlers[0]?.status.cause).toContain('1 worker has not confirmed the pause');

  answer();
  await world.clock.advanceBy(1_000);
  expect(runtime.health()[0]?.pausedBy).toEqual(['operator']);
});

it('missing status and control topics each log one warning, while messages are still handled and no stall is reported', async () => {
  const { world, start, warnings, transportWith } = cluster();
  const handled: unknown[] = [];
  const error = new TransportError('TOPIC_NOT_FOUND', 'no such topic', { retriable: false });
  let observer: TransportObserver | undefined;
  const reject = (name: string): Promise<never> => {
    void Promise.resolve().then(() => observer?.stalled({ kind: 'publish', topic: name, error }));
    return Promise.reject(error);
  };
  const transport = transportWith(() => ({ reader: reject, publisher: reject, observe: (own) => (observer = own) }));
  const runtime = await start(recording(handled), { transport });
  await world.publish('orders', 1);
  await world.clock.advanceBy(60_000);

  expect([handled, runtime.stalls()]).toEqual([[1], []]);
  expect(warnings()).toEqual([expect.stringContaining('pause state'), expect.stringContaining('status report')]);
  expect(world.log.find(({ level }) => level === 'warn')?.fields['error']).toContain('pulsework provision');
});

it('a worker that cannot read the control topic logs a warning and shows it in its status, but reports no stall', async () => {
  const { world, start, summary, warnings, transportWith } = cluster();
  let observer: TransportObserver | undefined;
  const runtime = await start(defineHandler(base), {
    transport: transportWith(() => ({ observe: (own) => (observer = own) })),
  });
  const stall = { kind: 'connection', topic: world.broker.fullName('pulsework-control') } as const;
  const end = observer?.stalled({ ...stall, error: new Error('access was revoked') });
  await world.clock.advanceBy(11_000);

  expect([warnings(), runtime.stalls()]).toEqual([[expect.stringContaining('cannot read the pause state')], []]);
  expect(summary().workers[0]?.problem).toBe('Receives no commands: access was revoked');
  end?.();
  await world.clock.advanceBy(5_000);
  expect(summary().workers[0]?.problem).toBeUndefined();
});

it('invalid messages and newer formats on the status and control topics are ignored', async () => {
  const { world, start, summary } = cluster();
  const runtime = await start(defineHandler(base));
  await world.clock.advanceBy(100);
  const [report] = (await world.read('pulsework-status')).map(payloadOf) as object[];
  const command = { format: 1, id: 'a', atMs: world.clock.now(), ...CHARGE };
  for (const value of [null, 'text', { ...command, ...PAUSE, format: 2 }, { ...command, action: 'skip', keys: {} }]) {
    await world.publish('pulsework-control', value);
  }
  for (const change of [{ format: 2 }, { handlers: [null] }, { stalls: 7 }, { startedMs: 1e300 }]) {
    await world.publish('pulsework-status', { ...report, id: 'other', ...change }, { key: 'other' }).then(async () => {
      await world.clock.advanceBy(100);
      expect(summary().workers).toHaveLength(1);
    });
  }

  expect(runtime.health()[0]?.state).toBe('running');
});

it('a pattern subscription does not receive status reports', async () => {
  const { world, start } = cluster();
  const runtime = await start(defineHandler({ ...base, source: { pattern: /.*/ } }));
  await world.publish('orders', 1);
  await world.clock.advanceBy(70_000);

  expect(runtime.health()[0]?.topics).toEqual(['persistent://public/default/orders']);
});

it('startup rejects an invalid "status" option, and rejects "status" on a transport that does not support readers', async () => {
  const { transportWith } = cluster();
  const transport = transportWith(() => ({ reader: undefined }) as never);

  await expect(Runtime.start({ transport, handlers: [], status: true })).rejects.toThrow('needs wire() or embedded()');
  await expect(Runtime.start({ transport: embedded(), handlers: [], status: { version: '' } })).rejects.toThrow(
    '"status.version"',
  );
});

it('the test kit accepts a config with "status" and publishes no reports', async () => {
  await using kit = await testRuntime({ handlers: [defineHandler(base)], status: true });
  await kit.publish('orders', 1);
  await kit.advanceBy(hours(1));

  expect([kit.outcomes().length, kit.broker.hasTopic('pulsework-status')]).toEqual([1, false]);
});

it("a worker runs no handler until a slow plugin's onStart has finished, and then retries messages in key order", async () => {
  const { world, start } = cluster();
  const events: unknown[] = [];
  const handler = defineHandler({
    ...blocking,
    redelivery: { backoff: fixedBackoff(100) },
    handle: ({ payload, attempt }) => (events.push(payload), payload === 1 && attempt === 1 ? retry() : success()),
  });
  const slowPlugin = {
    name: 'slow',
    async onStart() {
      for (const payload of [1, 2]) await world.publish('orders', payload, { key: 'ann' });
      await new Promise<void>((resolve) => world.clock.setTimer(3_000, resolve));
      events.push('started');
    },
  };
  await start(handler, { plugins: [slowPlugin] });
  await world.clock.advanceBy(1_000);

  expect(events).toEqual(['started', 1, 1, 2]);
});

it('a command that loses the broker while it replaces the backlog names the pauses that are at risk', async () => {
  const { world, send, newWatch } = cluster();
  await send(PAUSE, { handler: 'audit', subscription: 'audit' });
  const watch = newWatch();
  const { transport } = watch.channel;
  const lost = new TransportError('CONNECTION_LOST', 'the broker is gone', { retriable: true });
  const subscribe = transport.subscribe.bind(transport);
  const subscribing = vi.spyOn(transport, 'subscribe').mockImplementationOnce(subscribe).mockRejectedValue(lost);
  vi.spyOn(transport, 'publisher')
    .mockRejectedValueOnce(serverError('PRODUCER', SERVER_ERROR_NUMBERS.quotaExceeded, 'Cannot create producer'))
    .mockRejectedValue(lost);
  const onReplaceBacklog = vi.fn<() => number>(() => subscribing.mock.calls.length);

  const result = sendCommand(watch, { ...CHARGE, action: 'resume' }, { onReplaceBacklog }).catch(String);
  await world.clock.advanceBy(1_000);

  expect(await result).toMatch(/the broker is gone; .*pause these handlers again: audit$/);
  expect(onReplaceBacklog).toHaveReturnedWith(0);
});

it.each([
  ['a handler', 'invoices', false, ['persistent://public/default/prod-invoices']],
  ['an idempotent handler', 'invoices', true, ['persistent://public/default/prod-invoices']],
  ['a handler with an invalid output topic', 'a/b', false, []],
])('the status lists the outputs of %s when topics are renamed', async (_, output, isIdempotent, outputs) => {
  const { world, start } = cluster();
  const once = idempotent({ key: () => 'k', scope: 'once', store: memoryIdempotencyStore(), ttlMs: hours(1) });
  const handle = (): Outcome => success(topic(output).message(1));
  const handler = defineHandler({ ...base, handle, idempotent: isIdempotent ? once : undefined });
  await start(handler, { topics: (name) => `prod-${name}` });

  await world.publish('prod-orders', 1);
  await world.clock.advanceBy(5_500);

  const reports = await world.read('prod-pulsework-status');
  expect(reports.map(payloadOf).at(-1)).toMatchObject({ handlers: [{ outputs }] });
  expect(world.log.map(({ message }) => message).join()).not.toContain('status report');
});

it('reports stay valid if the system time is set back while a handler runs', async () => {
  const world = new World();
  onTestFinished(() => world.end());
  const handle = (): Promise<Outcome> =>
    new Promise((resolve) => void world.clock.setTimer(8_000, () => resolve(success())));
  await world.start({ status: true, handlers: [defineHandler({ ...base, handle })] });
  await world.publish('orders', 1);
  await world.clock.advanceBy(1_000);

  vi.spyOn(world.clock, 'now').mockImplementation(() => world.clock.elapsedMs() - hours(1));
  await world.clock.advanceBy(5_000);

  const report = decodeReport((await world.read('pulsework-status')).at(-1)!.payload);
  expect(report?.handlers[0]?.health).toMatchObject({ running: 1, oldestRunMs: 0 });
});
