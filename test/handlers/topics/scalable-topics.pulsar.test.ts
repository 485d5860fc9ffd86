// Scalable topics on Pulsar 5.0.2 with one broker. `npm run campaign -- scalable-topics` adds broker kills.
// Set PULSAR5_URL and PULSAR5_ADMIN_URL to use a running cluster with the settings of `cluster-node.ts` and `token-settings.ts`.
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Runtime,
  defineHandler,
  fixedBackoff,
  hours,
  poison,
  retry,
  retryAfter,
  success,
  systemClock,
  topic,
  type Clock,
  type HandlerDefinition,
  type MessageId,
  type RuntimeOptions,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { dashboard } from 'pulsework/dashboard';
import { DeadLetters, rehearse, type TailedMessage } from 'pulsework/operations';
import { sqliteOutbox } from 'pulsework/sqlite';
import { WireClient, tokenAuthentication, wire, type WireOptions } from 'pulsework/wire';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { afterAll, beforeEach, describe, expect, inject, test, type TestContext } from 'vitest';
import { registerPermanently } from '../../../src/pulsar/client/cluster/permanent-registration.js';
import { ADMIN_API_TIMEOUT_MS } from '../../../src/pulsar/client/cluster/subscription-registration.js';
import { z } from 'zod';
import type { HandlerDetail } from '../../../src/tools/operations/monitor/types.js';
import { ROOT } from '../../architecture/source-files.js';
import { startScalablePeer } from '../../campaign/scalable-topics/java-peer.js';
import { runSplitsAndMerges } from '../../campaign/scalable-topics/run.js';
import { callApi } from '../../support/dashboard-api.js';
import { sqliteDrivers } from '../../support/fixtures/metadata-places.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { problemLog } from '../../support/problem-log.js';
import { runProgram } from '../../support/process/run-node.js';
import { PATIENCE_MS, receive, textOf, texts } from '../../support/received.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { ScalableTopic } from '../../support/servers/real-pulsar/cluster/scalable-topic.js';
import { TOKEN_SETTINGS, tokenOf } from '../../support/servers/real-pulsar/cluster/token-settings.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { requireBroker } from '../../support/servers/real-pulsar/required-broker.js';

const TIMEOUT_MS = 900_000;
/** How long a starved broker may take for a transaction or a backlog. */
const SLOW_BROKER_MS = 240_000;
/** Without a limit, a slow broker falls behind until the send timeout expires. A round has one message for each key. */
const MAX_UNCONFIRMED_ROUNDS = 4;
/** Extends the client's timeout for registering a subscription through the admin API, which no option changes. */
const PATIENT_CLOCK: Clock = {
  ...systemClock,
  setTimer: (ms, run) => systemClock.setTimer(ms === ADMIN_API_TIMEOUT_MS ? SLOW_BROKER_MS : ms, run),
};
const PATIENT_ADMIN = { clock: PATIENT_CLOCK, requestTimeoutMs: SLOW_BROKER_MS };
const COORDINATOR_COUNT = 16;
const KEYS = ['a', 'key-0', 'key-1', 'order-42', 'Zürich', '日本語', '😀', 'b'];
const folder = mkdtempSync(join(tmpdir(), 'pulsework-scalable-'));

let starting: Promise<PulsarCluster> | undefined;
let missing: Promise<string | undefined> | undefined;
let serviceUrl = process.env['PULSAR5_URL'] ?? '';
let adminUrl = process.env['PULSAR5_ADMIN_URL'] ?? '';
const admin = (): PulsarAdmin => new PulsarAdmin(adminUrl);

/** A broker's first topic loads the namespace, which can take longer than a client waits if several tests ask at once. */
async function startWarmCluster(): Promise<PulsarCluster> {
  const cluster = await PulsarCluster.start('5.0.2', 1, TOKEN_SETTINGS);
  await cluster.admin.createTopic('persistent://public/default/warm-up');
  return cluster;
}

beforeEach(async ({ skip }) => {
  if (serviceUrl !== '') return;
  const reason = await (missing ??= missingTools());
  requireBroker(reason);
  skip(reason !== undefined, reason);
  const cluster = await (starting ??= startWarmCluster());
  ({ serviceUrl, adminUrl } = cluster);
}, TIMEOUT_MS);

afterAll(async () => {
  await (await starting)?.stop();
  rmSync(folder, { recursive: true, force: true });
});

const newTopic = (): ScalableTopic => new ScalableTopic(admin, `public/default/t-${randomUUID()}`);
const classicName = ({ name }: ScalableTopic): string => name.replace('topic:', 'persistent:');
const bytes = (text: string, key?: string) => ({ payload: Buffer.from(text), properties: {}, key });
const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

const cliEnv = () => ({ PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl });
const cliWith =
  (handlers: readonly HandlerDefinition[], env: Readonly<Record<string, string>> = {}) =>
  (args: string[], stdin = '') =>
    runCli(args, { env: { ...cliEnv(), ...env }, config: { handlers }, stdin });

function connect({ onTestFinished }: TestContext, options: Partial<WireOptions> = {}): WireClient {
  const client = new WireClient({ serviceUrl, ...options });
  onTestFinished(() => client.close());
  return client;
}

async function start(
  { onTestFinished }: TestContext,
  handlers: readonly HandlerDefinition[],
  options: Partial<RuntimeOptions> = {},
) {
  const { logger, problems } = problemLog();
  const transport = options.transport ?? wire({ serviceUrl, adminUrl });
  const runtime = await Runtime.start({ transport, handlers, logger, callTimeoutMs: SLOW_BROKER_MS, ...options });
  onTestFinished(async () => {
    await runtime.close();
  });
  return { runtime, problems };
}

/** An ordered handler that records the numbers of each key. The first message of each key fails while `isBlocked`. */
function recorder(name: string) {
  const source = topic<number>(name);
  const state = {
    isBlocked: false,
    seen: {} as Record<string, number[]>,
    topics: new Set<string>(),
    positions: [] as string[],
  };
  const handler = defineHandler({
    ...{ name: 'record', source, subscription: 'record', type: 'key-shared', ordering: 'key' },
    redelivery: { maxDeliveries: 10_000 },
    handle: ({ payload, key = '', topic: from, position }) => {
      if (state.isBlocked && payload === 0) return retryAfter(100);
      (state.seen[key] ??= []).push(payload);
      state.topics.add(from);
      if (key === KEYS[0]) state.positions.push(position);
      return success();
    },
  });
  const publish = (runtime: Runtime, n: number) =>
    Promise.all(KEYS.map((key) => runtime.publisher(source).publish(n, { key })));
  return { handler, state, publish };
}

/** Polls slowly, because the broker makes an HTTP request for each segment to answer. */
async function expectNoBacklog(context: TestContext, scalable: ScalableTopic, subscription: string): Promise<void> {
  await context.expect.poll(() => scalable.backlog(subscription), { interval: 500, timeout: SLOW_BROKER_MS }).toBe(0);
}

/** A rehearsal reads every topic of its namespace, so it gets one without the other tests' topics. */
async function rehearsalPlace({ onTestFinished }: TestContext) {
  const namespace = `public/rehearse-${randomUUID()}`;
  await admin().call('PUT', `/namespaces/${namespace}`);
  async function verdictOf(handler: HandlerDefinition, since?: Date) {
    const transport = wire({ serviceUrl, adminUrl });
    onTestFinished(() => transport.close());
    const { findings } = await rehearse({ namespace, handlers: [handler] }, transport, { since });
    return findings.map(({ status, message }) => `${status}: ${message}`);
  }
  return { namespace, scalable: new ScalableTopic(admin, `${namespace}/payments`), verdictOf };
}

const eachKeyHas = (numbers: readonly number[]) => Object.fromEntries(KEYS.map((key) => [key, numbers]));

describe.concurrent('a scalable topic', { timeout: TIMEOUT_MS }, () => {
  test("delivers Java's messages to three workers in key order while segments split and merge and a worker is killed", async (context) => {
    const java = await startScalablePeer(serviceUrl, join(folder, 'java.log'));
    context.onTestFinished(() => java.close());
    const fourSegments = await newTopic().create(4);
    const client = connect(context);
    const subscription = await client.openSubscription({ topics: [fourSegments.name], subscription: 'routes' });
    const publisher = await client.publisher(fourSegments.name);
    for (const key of KEYS) await java.request('send', { topic: fourSegments.name, key, value: key });
    const javaRoutes = new Map((await receive(subscription, KEYS.length)).map(({ key, id }) => [key, id.topic]));
    const ownRoutes = await Promise.all(
      KEYS.map(async (key) => [key, (await publisher.publish(bytes('', key))).topic] as const),
    );

    const cluster = { serviceUrl, adminUrl, admin: admin() };
    const { violations, sent } = await runSplitsAndMerges({
      cluster,
      java,
      seed: 1,
      changes: 4,
      brokersToKill: [],
      isTransactional: false,
      hasLongStop: false,
      folder,
    });

    expect(new Map(ownRoutes)).toEqual(javaRoutes);
    expect(violations).toEqual([]);
    expect(sent).toBeGreaterThan(100);
  });

  test.for([
    { name: 'single messages', options: { batching: false } },
    { name: 'batches', options: {} },
    { name: 'chunks', options: { batching: false, chunking: true, maxChunkBytes: 1_024 } },
  ] as const)(
    'stores $name exactly once and in key order when they are published during a segment split or merge',
    async ({ options }, context) => {
      const scalable = await newTopic().create();
      const client = connect(context);
      const subscription = await client.subscribe({
        topics: [scalable.name],
        subscription: 's',
        type: 'exclusive',
        initialPosition: 'latest',
      });
      const publisher = await client.publisher(scalable.name, options);
      const padding = 'chunking' in options ? ' '.repeat(2_500) : '';
      const rounds: Promise<MessageId[]>[] = [];
      const publishRound = (): void => {
        const text = `${rounds.length}${padding}`;
        rounds.push(Promise.all(KEYS.map((key) => publisher.publish(bytes(text, key)))));
      };
      const publishDuring = async (change: Promise<void>, segments: number): Promise<void> => {
        const changed = change.then(() => context.expect.poll(() => publisher.topics()).toHaveLength(segments));
        const isChanged = changed.then(() => true);
        do {
          publishRound();
          await rounds.at(-MAX_UNCONFIRMED_ROUNDS);
        } while (!(await Promise.race([isChanged, sleep(20, false)])));
        publishRound();
        await Promise.all(rounds);
      };
      publishRound();
      await Promise.all(rounds);

      await publishDuring(scalable.split(), 2);
      await publishDuring(scalable.merge(), 1);

      const ids = (await Promise.all(rounds)).flat();
      const seen: Record<string, number[]> = {};
      for (let count = 0; count < ids.length; count++) {
        const message = (await subscription.receive(AbortSignal.timeout(PATIENCE_MS)))!;
        (seen[String(message.key)] ??= []).push(Number(textOf(message)));
        subscription.acknowledge([message.id]).catch(() => undefined);
      }
      expect(seen).toEqual(eachKeyHas(upTo(rounds.length)));
      expect(new Set(ids.map((id) => id.topic)).size).toBe(4);
      await expectNoBacklog(context, scalable, 's');
    },
  );

  test('holds back later segments while a sealed segment has an unacknowledged message, and health() names that message', async (context) => {
    const scalable = await newTopic().create();
    const { handler, state, publish } = recorder(scalable.name);
    state.isBlocked = true;
    const { runtime, problems } = await start(context, [handler]);
    const first = await runtime.publisher(topic<number>(scalable.name)).publish(0, { key: 'stuck' });
    await scalable.split();
    await publish(runtime, 1);
    await scalable.merge();
    await publish(runtime, 2);

    const sealed = `${scalable.name.replace('topic:', 'segment:')}/0000-ffff-0`;
    await context.expect
      .poll(() => runtime.health()[0]?.reason)
      .toContain(`message ${first.ledgerId}:${first.entryId} in the sealed segment ${sealed} is unacknowledged`);
    expect(state.seen).toEqual({});
    state.isBlocked = false;

    await context.expect.poll(() => state.seen).toEqual({ stuck: [0], ...eachKeyHas([1, 2]) });
    await context.expect.poll(() => runtime.health()[0]).toMatchObject({ state: 'running', topics: [scalable.name] });
    expect([...state.topics]).toEqual([scalable.name]);
    expect(problems()).not.toMatch(/disconnected|reconnect/);
  });

  test.for([0, 2])(
    'that is migrated from a classic topic with %i partitions keeps delivering to a running worker in key order',
    async (partitions, context) => {
      const scalable = newTopic();
      const name = classicName(scalable);
      await (partitions === 0 ? admin().createTopic(name) : admin().createPartitionedTopic(name, partitions));
      const { handler, state, publish } = recorder(name);
      state.isBlocked = true;
      const { runtime } = await start(context, [handler]);
      const publisher = await connect(context).publisher(name);
      await publish(runtime, 0);

      await scalable.migrate();
      await context.expect.poll(() => publisher.topics()[0]).toMatch(/\/0000-\w{4}-\d$/);
      await Promise.all(KEYS.map((key) => publisher.publish(bytes('1', key))));
      await publish(runtime, 2);
      state.isBlocked = false;
      await context.expect.poll(() => state.seen).toEqual(eachKeyHas([0, 1, 2]));
      expect([...state.topics]).toEqual([name]);
      await runtime.drain();

      const renamed = recorder(scalable.name);
      await renamed.publish((await start(context, [renamed.handler])).runtime, 3);
      await context.expect.poll(() => renamed.state.seen).toEqual(eachKeyHas([3]));
      const positions = [...state.positions, ...renamed.state.positions];
      expect(positions).toEqual([...new Set(positions)].toSorted());
    },
  );

  test('gives a key rising positions although the sealed segment has the newer ledger', async (context) => {
    const scalable = await newTopic().create(2);
    const { handler, state, publish } = recorder(scalable.name);
    const { runtime } = await start(context, [handler]);
    await publish(runtime, 0);
    await scalable.merge();
    await publish(runtime, 1);

    await context.expect.poll(() => state.seen).toEqual(eachKeyHas([0, 1]));
    // No test can time a ledger change within a split, so the ledgers are swapped.
    const [before = [], after = []] = state.positions.map((position) => position.split('-'));
    expect(before.with(-3, after.at(-3)!).join('-') < after.with(-3, before.at(-3)!).join('-')).toBe(true);
  });

  test('with a delayed message in a sealed segment holds back only an ordered handler, and health() names the delay', async (context) => {
    const scalable = await newTopic().create();
    const source = topic<number>(scalable.name);
    const { handler, state, publish } = recorder(scalable.name);
    const seen: number[] = [];
    const unordered = defineHandler({
      ...{ name: 'unordered', source, subscription: 'unordered', type: 'key-shared', ordering: 'none' },
      handle: ({ payload }) => (seen.push(payload), success()),
    });
    const { runtime } = await start(context, [handler, unordered]);
    await publish(runtime, 0);
    const deliverAtMs = Date.now() + hours(24);
    const { ledgerId, entryId } = await runtime
      .publisher(source)
      .publish(-1, { key: 'reminder', deliverAt: new Date(deliverAtMs) });
    await scalable.split();
    await publish(runtime, 1);

    await context.expect.poll(() => seen).toHaveLength(2 * KEYS.length);
    // If the broker reports the segment's end in another ledger, the client can name only the preceding entry.
    const name = `(message ${ledgerId}:${entryId}|the message after ${ledgerId}:${entryId - 1})`;
    await context.expect
      .poll(() => runtime.health()[0]?.reason)
      .toMatch(new RegExp(`${name} .* is delayed until ${new Date(deliverAtMs).toISOString()}`));
    expect(state.seen).toEqual(eachKeyHas([0]));
    expect(runtime.health()[1]?.state).toBe('running');
  });

  test.for([0, 2])(
    'is not created over a classic topic with %i partitions, and does not replace that topic if another client creates it',
    async (partitions, context) => {
      const scalable = newTopic();
      const name = classicName(scalable);
      await (partitions === 0 ? admin().createTopic(name) : admin().createPartitionedTopic(name, partitions));
      const { handler, state, publish } = recorder(name);
      const { runtime } = await start(context, [handler]);
      const renamed = recorder(scalable.name).handler;
      const rejection = `cannot be created because the classic topic ${name} does`;

      await expect(connect(context).publisher(scalable.name)).rejects.toThrow(rejection);
      await expect(start(context, [renamed])).rejects.toThrow(rejection);
      expect(await cliWith([renamed])(['provision'])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining(rejection) as string,
      });
      expect(await cliWith([renamed])(['doctor'])).toMatchObject({
        code: 1,
        stdout: expect.stringContaining(rejection) as string,
      });

      await scalable.create();
      await context.expect.poll(() => runtime.health()[0]?.warning).toContain('are separate topics');
      await publish(runtime, 0);
      await context.expect.poll(() => state.seen).toEqual(eachKeyHas([0]));
      await runtime.drain();
      const restarted = (await start(context, [handler])).runtime;
      await publish(restarted, 1);
      await context.expect.poll(() => state.seen).toEqual(eachKeyHas([0, 1]));
      expect(state.positions.filter((position) => position.startsWith('s'))).toEqual([]);
      expect((await cliWith([handler])(['doctor'])).stdout).toContain('are separate topics');
    },
  );

  test('never uses the transaction number 0, whose acknowledgements the broker drops', async (context) => {
    const client = connect(context);
    const ids = [];
    while (ids.length < COORDINATOR_COUNT) {
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      ids.push(transaction.id);
      await transaction.abort();
    }

    expect(new Set(ids.map(({ mostBits }) => mostBits)).size).toBe(COORDINATOR_COUNT);
    expect(ids.filter(({ leastBits }) => leastBits === 0n)).toEqual([]);
  });

  test('commits transactions that publish to 16 keys at once', async (context) => {
    const scalable = await newTopic().create();
    const client = connect(context);
    const outputs = await client.openSubscription({ topics: [scalable.name], subscription: 's', type: 'exclusive' });
    const publisher = await client.publisher(scalable.name);
    const sent = upTo(48).map(String);

    for (const round of upTo(3)) {
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      const burst = sent.slice(16 * round, 16 * round + 16);
      await Promise.all(burst.map((text) => publisher.publish(bytes(text, text), undefined, { transaction })));
      await transaction.commit();
    }

    expect(texts(await receive(outputs, sent.length))).toEqual(sent);
  });

  test('works with doctor and an HTTP service URL under the grants of "provision --role"', async (context) => {
    const scalable = newTopic();
    const { handler } = recorder(scalable.name);
    const token = tokenOf('billing');
    expect((await cliWith([handler])(['provision', '--role', 'billing'])).code).toBe(0);

    for (const url of [serviceUrl, adminUrl]) {
      const { code, stdout } = await cliWith([handler], { PULSAR_URL: url, PULSAR_TOKEN: token })(['doctor']);
      expect(code, stdout).toBe(0);
    }
    const transport = wire({ ...PATIENT_ADMIN, serviceUrl: adminUrl, authentication: tokenAuthentication(token) });
    const { runtime } = await start(context, [handler], { transport });
    expect(runtime.health()[0]).toMatchObject({ state: 'running', warning: undefined });
  });

  test('shows a subscription without a permanent registration, and provision protects its backlog with a guard', async (context) => {
    const scalable = await newTopic().create();
    const { handler } = recorder(scalable.name);
    const status = true;
    const cli = (args: string[]) => runCli(args, { env: cliEnv(), config: { handlers: [handler], status } });
    const plugin = dashboard({ port: 0 });
    const { runtime } = await start(context, [handler], { transport: wire({ serviceUrl }), plugins: [plugin], status });

    const risk = 'is registered only while a worker runs';
    expect(runtime.health()[0]).toMatchObject({ state: 'running', warning: expect.stringContaining(risk) as string });
    await context.expect.poll(async () => (await cli(['status'])).stdout).toContain(risk);
    await context.expect
      .poll(async () => (await callApi<HandlerDetail>(plugin, 'handler?handler=record')).body.status)
      .toMatchObject({ level: 'warning', label: 'Backlog at risk' });
    expect((await cli(['doctor'])).stdout).toContain('"record" is not permanently registered');

    expect((await cli(['provision'])).stdout).toMatch(/skipped +subscription.*"record-pulsework-guard" retains/);
    await runtime.publisher(topic<number>(scalable.name)).publish(1);
    expect(await scalable.backlog('record-pulsework-guard')).toBe(1);
    expect((await cli(['doctor'])).stdout).toContain('"record-pulsework-guard" retains');
  });

  test('loses its guard once a worker has stored the permanent registration', async (context) => {
    const scalable = await newTopic().create();
    await scalable.createQueueSubscription('s-pulsework-guard');
    await (await connect(context).publisher(scalable.name)).publish(bytes('while guarded'));

    const client = connect(context, { ...PATIENT_ADMIN, adminUrl });
    const spec = { topics: [scalable.name], subscription: 's', initialPosition: 'latest' } as const;

    expect(texts(await receive(await client.openSubscription(spec), 1))).toEqual(['while guarded']);
    expect(await scalable.backlog('s-pulsework-guard')).toBeUndefined();
  });

  test('delivers a sealed segment that only the guard has retained to a subscription that starts at the latest message', async (context) => {
    const scalable = await newTopic().create();
    await scalable.createQueueSubscription('s-pulsework-guard');
    await (await connect(context).publisher(scalable.name)).publish(bytes('while guarded'));
    await scalable.split();
    const client = connect(context, { ...PATIENT_ADMIN, adminUrl });
    // This is what `provision` does. It creates cursors only in the active segments.
    await registerPermanently(client.inspector, { topic: scalable.name, subscription: 's' });

    const spec = { topics: [scalable.name], subscription: 's', initialPosition: 'latest' } as const;

    expect(texts(await receive(await client.openSubscription(spec), 1))).toEqual(['while guarded']);
  });

  test('a transactional worker reports the new name of a migrated classic topic in health() and in its start error', async (context) => {
    const scalable = newTopic();
    // A broker's first topic can take longer to load than a worker may take to start.
    await admin().createTopic(classicName(scalable));
    const handler = defineHandler({
      name: 'h',
      source: classicName(scalable),
      subscription: 's',
      transactional: true,
      handle: () => success(),
    });
    const { runtime } = await start(context, [handler]);

    await scalable.migrate();

    await context.expect.poll(() => runtime.health()[0]?.reason).toContain(`name it ${scalable.name}`);
    await expect(start(context, [handler])).rejects.toThrow(`name it ${scalable.name}`);
  });

  test('a rehearsal decodes the backlog, or fails if it is older than the recent messages', async (context) => {
    const { scalable, verdictOf } = await rehearsalPlace(context);
    const { name } = await scalable.create(2);
    const handlerOf = (payload: z.ZodType) =>
      defineHandler({
        name: 'h',
        source: topic(name, { payload }),
        subscription: 's',
        handle: () => retryAfter(hours(1)),
      });
    const { runtime } = await start(context, [handlerOf(z.number())]);
    for (const key of KEYS) await runtime.publisher(topic(name)).publish(1, { key });
    const expectVerdict = (payload: z.ZodType, since?: Date) =>
      context.expect.poll(() => verdictOf(handlerOf(payload), since), { timeout: SLOW_BROKER_MS });

    await expectVerdict(z.number()).toEqual([]);
    await expectVerdict(z.string()).toEqual([expect.stringMatching(/^error: .*8 of 8 recent/)]);
    await expectVerdict(z.string(), new Date()).toEqual([expect.stringMatching(/^unchecked: .*backlog of 8/)]);
  });

  test('a rehearsal passes the change to the new name of a migrated topic', async (context) => {
    const { namespace, scalable, verdictOf } = await rehearsalPlace(context);
    await admin().createTopic(classicName(scalable));
    const handlerOn = (source: string) =>
      defineHandler({ name: 'h', source, subscription: 's', handle: () => success() });
    const { runtime } = await start(context, [handlerOn(classicName(scalable))], { namespace, status: true });
    await runtime.publisher(topic(classicName(scalable))).publish(1);
    await scalable.migrate();

    await context.expect.poll(() => verdictOf(handlerOn(scalable.name)), { timeout: SLOW_BROKER_MS }).toEqual([]);
  });

  test('delivers delayed, retried and redriven Avro messages after a segment split', async (context) => {
    const scalable = await newTopic().create();
    const Job = z.object({ kind: z.string() });
    const jobs = topic(scalable.name, { payload: Job, codec: avroCodec(Job, { name: 'Job' }) });
    const done: string[] = [];
    const positions = new Set<string>();
    let isFixed = false;
    const handler = defineHandler({
      ...{ name: 'work', source: jobs, subscription: 'work', retryTopic: true },
      redelivery: { backoff: fixedBackoff(1_500) },
      handle: ({ payload: { kind }, attempt, position }) => {
        if (kind === 'retried') positions.add(position);
        if (kind === 'retried' && attempt === 1) return retry();
        if (kind === 'redriven' && !isFixed) return poison('not yet');
        done.push(kind);
        return success();
      },
    });
    const { runtime } = await start(context, [handler]);
    await runtime.publisher(jobs).publish({ kind: 'delayed' }, { deliverAfterMs: 3_000 });
    await scalable.split();
    for (const kind of ['retried', 'redriven']) await runtime.publisher(jobs).publish({ kind }, { key: kind });
    await context.expect.poll(() => done.toSorted()).toEqual(['delayed', 'retried']);
    expect(positions.size).toBe(1);
    // The worker acknowledges a message after its dead letter is stored.
    await expectNoBacklog(context, scalable, 'work');

    const transport = wire({ serviceUrl });
    context.onTestFinished(() => transport.close());
    const letters = new DeadLetters({ transport, handlers: [handler] });
    const listed = [];
    for await (const letter of letters.list()) listed.push(letter);
    expect(listed).toMatchObject([
      { topic: `${classicName(scalable)}-work-DLQ`, originTopic: scalable.name, payload: { kind: 'redriven' } },
    ]);
    isFixed = true;
    await letters.redrive({ via: 'source' });
    await context.expect.poll(() => done).toContain('redriven');
  });

  test('receives outbox messages that each start a workflow, before and after a segment split', async (context) => {
    const scalable = await newTopic().create();
    const orders = topic(scalable.name, { payload: z.string() });
    const [Database] = Object.values(sqliteDrivers);
    const database = new Database!(join(folder, 'outbox.db'));
    context.onTestFinished(() => void database.close());
    const outbox = sqliteOutbox({ database });
    const started: string[] = [];
    const order = defineWorkflow({
      ...{ name: `order-${randomUUID()}`, version: 1, input: z.string() },
      triggers: [startOn(orders, { id: ({ payload }) => payload })],
      run: (flow, id) => flow.step('record', () => void started.push(id)),
    });
    const { runtime } = await start(context, [], { outbox });
    await Workflows.start({ runtime, definitions: [order], store: memoryWorkflowStore() });

    database.exec('BEGIN');
    outbox.add(database, orders.message('first', { key: 'a' }));
    database.exec('COMMIT');
    await context.expect.poll(() => started).toEqual(['first']);
    await scalable.split();
    database.exec('BEGIN');
    outbox.add(database, orders.message('second', { key: 'a' }));
    database.exec('COMMIT');

    await context.expect.poll(() => started).toEqual(['first', 'second']);
  });

  test.for(['commit', 'abort'] as const)(
    'can %s a transaction after its input and output segments have split',
    async (end, context) => {
      const [input, output] = await Promise.all([newTopic().create(), newTopic().create()]);
      const client = connect(context);
      const inputs = await client.openSubscription({ topics: [input.name], subscription: 's' });
      const outputs = await client.openSubscription({ topics: [output.name], subscription: 's', type: 'exclusive' });
      const publisher = await client.publisher(output.name);
      await (await client.publisher(input.name)).publish(bytes('input'));
      const [message] = await receive(inputs, 1);
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      await publisher.publish(bytes('before', 'a'), undefined, { transaction });
      await inputs.acknowledge([message!.id], { transaction });
      await Promise.all([input.split(), output.split()]);
      await context.expect.poll(() => publisher.topics()).toHaveLength(2);
      await publisher.publish(bytes('after', 'a'), undefined, { transaction });

      await transaction[end]();
      await publisher.publish(bytes('last', 'a'));

      const expected = end === 'commit' ? ['before', 'after', 'last'] : ['last'];
      for (const text of expected) {
        const received = await receive(outputs, 1);
        expect(texts(received)).toEqual([text]);
        await outputs.acknowledge(received.map(({ id }) => id));
      }
      if (end === 'abort') expect(texts(await receive(inputs, 1))).toEqual(['input']);
      else await expectNoBacklog(context, input, 's');
    },
  );

  test.for([{ group: false }, { group: true }])(
    'receives each output of a transactional handler exactly once while segments split, with %o',
    async (transactional, context) => {
      const [input, output] = await Promise.all([newTopic().create(), newTopic().create()]);
      const inputs = topic<number>(input.name);
      const outputs = topic<number>(output.name);
      const copies: number[] = [];
      const failed = new Set<number>();
      const copy = defineHandler({
        ...{ name: 'copy', source: inputs, subscription: 'copy', publishes: [outputs] },
        transactional: { ...transactional, timeoutMs: SLOW_BROKER_MS },
        redelivery: { backoff: fixedBackoff(50) },
        handle: ({ payload }) => success(outputs.message(payload), outputs.message(-payload - 1)),
      });
      const collect = defineHandler({
        name: 'collect',
        source: outputs,
        subscription: 'collect',
        handle: ({ payload }) => (copies.push(payload), success()),
      });
      // Failing the second publish aborts a transaction that already holds the first.
      const aborter: NonNullable<RuntimeOptions['plugins']>[number] = {
        name: 'aborter',
        aroundPublish: async (request, next) => {
          const n = Number(textOf(request.message));
          if (n >= 0 || n % 4 !== 0 || failed.has(n)) return next(request);
          failed.add(n);
          throw new Error('the first attempt fails');
        },
      };
      const { runtime } = await start(context, [copy, collect], { plugins: [aborter] });

      for (const n of upTo(24)) {
        await runtime.publisher(inputs).publish(n);
        if (n % 12 === 6) await Promise.all([input.split(), output.split()]);
      }

      await expectNoBacklog(context, input, 'copy');
      await expectNoBacklog(context, output, 'collect');
      expect(copies.toSorted((a, b) => a - b)).toEqual(upTo(48).map((n) => n - 24));
      expect(failed.size).toBe(6);
    },
  );

  test('works with doctor, provision, publish, tail and the dashboard', async (context) => {
    const scalable = newTopic();
    const handlers = [
      defineHandler({
        name: 'h',
        source: scalable.name,
        subscription: 's',
        transactional: true,
        handle: () => retryAfter(60_000),
      }),
    ];
    const cli = cliWith(handlers);

    expect((await cli(['doctor'])).stdout).toContain(`the source topic ${scalable.name} does not exist yet`);
    expect((await cli(['tail', scalable.name])).stderr).toContain('does not exist');
    await scalable.create(2);
    expect((await cli(['doctor'])).stdout).toContain('"s" is not permanently registered');
    expect((await cli(['provision'])).stdout).toMatch(/created +subscription/);
    expect((await cli(['provision'])).stdout).not.toMatch(/created +(topic|subscription)/);
    expect((await cli(['doctor'])).stdout).not.toMatch(/not permanently|error /);
    expect(await cli(['publish', scalable.name], '"first"')).toMatchObject({ code: 0 });
    await scalable.merge();
    expect(await cli(['publish', scalable.name], '"second"')).toMatchObject({ code: 0 });
    const { stdout } = await cli(['tail', scalable.name, '--from', 'earliest', '--no-follow']);
    expect(stdout).toContain('first');
    expect(stdout).toContain('second');

    const plugin = dashboard({ port: 0 });
    await start(context, handlers, { plugins: [plugin] });
    const figures = async () => (await callApi<HandlerDetail>(plugin, 'handler?handler=h')).body.subscription;
    await context.expect.poll(figures).toMatchObject({ backlog: 2, consumers: [{ unacked: 2 }], isMissing: false });
  });

  // The broker keeps repeating its first answer about the last message of a segment.
  describe('after the broker has been asked for the last message', () => {
    async function setUp(context: TestContext) {
      const scalable = await newTopic().create();
      await scalable.createQueueSubscription('s');
      const client = connect(context);
      const publisher = await client.publisher(scalable.name);
      const tail = async () => {
        const result = await runCli(['tail', scalable.name, '--no-follow', '--json'], { env: cliEnv() });
        expect(result.code, result.stderr).toBe(0);
        return (result.json() as TailedMessage[]).map(({ payload }) => payload);
      };
      await publisher.publish(bytes('first'));
      expect(await tail()).toEqual(['first']);
      return { scalable, client, publisher, tail };
    }

    test('tail prints the later messages, also those of a sealed segment', async (context) => {
      const { scalable, publisher, tail } = await setUp(context);

      await publisher.publish(bytes('second'));
      expect(await tail()).toEqual(['first', 'second']);
      await scalable.split();
      await publisher.publish(bytes('third'));
      expect((await tail()).toSorted()).toEqual(['first', 'second', 'third']);
    });

    test.for(['commit', 'abort'] as const)('tail ends after the %s of a transaction', async (end, context) => {
      const { client, publisher, tail } = await setUp(context);

      await publisher.publish(bytes('second'));
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      await publisher.publish(bytes('third'), undefined, { transaction });
      await transaction[end]();
      expect(await tail()).toEqual(end === 'commit' ? ['first', 'second', 'third'] : ['first', 'second']);
    });

    test('a reader of new messages receives no earlier one', async (context) => {
      const { scalable, client, publisher } = await setUp(context);
      await publisher.publish(bytes('second'));

      const reader = await client.reader({ topic: scalable.name, start: 'latest' });
      expect(await reader.hasMessageAvailable()).toBe(false);
      await publisher.publish(bytes('third'));
      expect(await reader.hasMessageAvailable()).toBe(true);
      expect(textOf((await reader.read(context.signal))!)).toBe('third');
    });

    test('a reader has no message available behind an aborted transaction', async (context) => {
      const { scalable, client, publisher } = await setUp(context);
      await publisher.publish(bytes('second'));
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      await publisher.publish(bytes('third'), undefined, { transaction });
      await transaction.abort();

      const reader = await client.reader({ topic: scalable.name, start: 'earliest' });
      const read = [await reader.read(context.signal), await reader.read(context.signal)];
      expect(read.map((message) => textOf(message!))).toEqual(['first', 'second']);
      expect(await reader.hasMessageAvailable()).toBe(false);
    });

    test('a reader cannot tell the end behind an open transaction, and finds it after the commit', async (context) => {
      const { scalable, client, publisher } = await setUp(context);
      const reader = await client.reader({ topic: scalable.name, start: 'latest' });
      const transaction = await client.newTransaction({ scalable: true, timeoutMs: SLOW_BROKER_MS });
      await publisher.publish(bytes('second'), undefined, { transaction });

      const impatient = connect(context, { operationTimeoutMs: 3_000 });
      await expect(impatient.reader({ topic: scalable.name, start: 'latest' })).rejects.toThrow('cannot find the end');
      const isAvailable = reader.hasMessageAvailable();
      await transaction.commit();

      expect(await isAvailable).toBe(true);
      expect(textOf((await reader.read(context.signal))!)).toBe('second');
    });

    test('a reader reaches the last message, although a dispatch rate silences the broker', async (context) => {
      const namespace = `public/throttled-${randomUUID()}`;
      await admin().call('PUT', `/namespaces/${namespace}`);
      const rate = { dispatchThrottlingRateInMsg: 1, dispatchThrottlingRateInByte: -1, ratePeriodInSecond: 4 };
      await admin().call('POST', `/namespaces/${namespace}/dispatchRate`, rate);
      const scalable = await new ScalableTopic(admin, `${namespace}/events`).create();
      await scalable.createQueueSubscription('s');
      const client = connect(context, { operationTimeoutMs: SLOW_BROKER_MS });
      const publisher = await client.publisher(scalable.name);
      await publisher.publish(bytes('first'));
      await (await client.reader({ topic: scalable.name, start: 'latest' })).close();
      for (const text of ['second', 'third']) await publisher.publish(bytes(text));

      const reader = await client.reader({ topic: scalable.name, start: 'earliest' });
      const read: string[] = [];
      while (await reader.hasMessageAvailable()) read.push(textOf((await reader.read(context.signal))!));

      expect(read).toEqual(['first', 'second', 'third']);
    });

    test('a reader reaches the end only with the last message of the last batch', async (context) => {
      const { scalable, client } = await setUp(context);
      const batching = await client.publisher(scalable.name, { batching: {} });
      const sent = ['second', 'third', 'fourth'];
      const ids = await Promise.all(sent.map((text) => batching.publish(bytes(text, 'a'))));
      expect(ids.map(({ batchIndex }) => batchIndex)).toEqual([0, 1, 2]);

      const reader = await client.reader({ topic: scalable.name, start: 'earliest' });
      const isAtEnd = await reader.noteEnd();
      const read: string[] = [];
      while (!isAtEnd()) read.push(textOf((await reader.read(context.signal))!));
      expect(read).toEqual(['first', ...sent]);
    });
  });

  test.for(['with', 'without'])(
    'delivers the messages published after a segment split while no consumer was connected, %s access to the admin API',
    async (access, context) => {
      const scalable = await newTopic().create();
      const { logger, problems } = problemLog();
      const withAdmin = { adminUrl, ...PATIENT_ADMIN };
      const client = connect(context, { logger, ...(access === 'with' && withAdmin) });
      const spec = { topics: [scalable.name], subscription: 's', initialPosition: 'latest' } as const;
      const publisher = await client.publisher(scalable.name);
      await publisher.publish(bytes('before the subscription'));
      await (await client.openSubscription(spec)).close();
      await scalable.split();
      await Promise.all(KEYS.map((key) => publisher.publish(bytes(key, key))));

      expect(texts(await receive(await client.openSubscription(spec), KEYS.length)).toSorted()).toEqual(
        KEYS.toSorted(),
      );
      expect(problems().includes('is registered only while a worker runs')).toBe(access === 'without');
    },
  );
});

// Runs alone: the example must create its topic and subscribe within the default 30 s, which a saturated broker exceeds.
test('example 16 prints its expected output on a real scalable topic', { timeout: TIMEOUT_MS }, async () => {
  const run = await runProgram('examples/16-scalable-topics/main.ts', {
    env: { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl },
  });

  expect(run, run.stderr).toMatchObject({
    stdout: readFileSync(join(ROOT, 'examples/16-scalable-topics/expected-output.txt'), 'utf8'),
    exit: 0,
  });
});

test('a handler on a scalable topic fails at start on an older broker', async (context) => {
  const { address, origin } = inject('pulsar');
  context.skip(address === undefined, origin);
  const name = 'topic://public/default/orders';
  const base = { name: 'h', subscription: 's', handle: () => success() };

  for (const handler of [
    defineHandler({ ...base, source: name }),
    defineHandler({ ...base, source: 'orders', publishes: [topic(name)] }),
  ]) {
    await expect(start(context, [handler], { transport: wire({ serviceUrl: address!.serviceUrl }) })).rejects.toThrow(
      'use Pulsar 5',
    );
  }
});
