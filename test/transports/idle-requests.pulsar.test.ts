// Counts what an idle worker asks a real broker. The worker runs in virtual time, so ten minutes take a few seconds.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import {
  Runtime,
  defineHandler,
  hours,
  minutes,
  success,
  table,
  topic,
  type HandlerOptions,
  type Transport,
} from 'pulsework';
import { pulsar as official } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { decodeFrame } from '../../src/pulsar/client/protocol/frames.js';
import { SocketClock } from '../support/fakes/wire-server.js';
import { test } from '../support/pulsar-client/addon-test.js';
import { startFrameRecorder } from '../support/servers/real-pulsar/frames/frame-recorder.js';
import type { SharedPulsar } from '../support/servers/real-pulsar/integration-test.js';

const PARTITIONS = 4;
const MEASURED_MINUTES = 10;
const STEP_MS = 1_500;
/** The test's own lookups of this topic wait for the broker. */
const BARRIER = 'barrier';

interface Kind {
  readonly options?: HandlerOptions;
  readonly isPattern?: boolean;
  /** The partitions that the handler reads. @default PARTITIONS */
  readonly partitions?: number;
  /** Whether each partition has a message that is not due. */
  readonly isDelayed?: boolean;
}

const KINDS = {
  Shared: { isDelayed: true },
  Key_Shared: { options: { type: 'key-shared', ordering: 'key' }, isDelayed: true },
  Failover: { options: { type: 'failover' } },
  Exclusive: { options: { type: 'exclusive' } },
  'retry topic': { options: { retryTopic: true }, partitions: PARTITIONS + 1 },
  'named retry topic': { options: { retryTopic: 'later' }, partitions: PARTITIONS + 1 },
  broadcast: { options: { type: 'broadcast' } },
  pattern: { isPattern: true, isDelayed: true },
  get table() {
    return { options: { tables: [table(topic('prices'))] }, partitions: PARTITIONS + 1 };
  },
} satisfies Record<string, Kind>;

/** Forwards the reads of the admin API. `refusal` is a status to answer with instead. */
async function startAdminProxy(adminUrl: string, refusal?: number) {
  const calls: Promise<unknown>[] = [];
  const server = createServer(({ url = '' }, response) => {
    const answer = refusal ? Promise.resolve(new Response('', { status: refusal })) : fetch(adminUrl + url);
    calls.push(answer.then(async (got) => response.writeHead(got.status).end(await got.text())));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { adminUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, calls };
}

type Connect = (options: { serviceUrl: string; adminUrl: string; clock: SocketClock }) => Transport;
const withWire: Connect = (options) => wire({ ...options, requestTimeoutMs: hours(1), keepAliveMs: hours(1) });

/** The addon waits for messages in real time. If virtual time passed meanwhile, an early check would be counted. */
function trackBacklogChecks(transport: Transport): Promise<unknown>[] {
  const checks: Promise<unknown>[] = [];
  const backlogOf = transport.backlogOf!.bind(transport);
  transport.backlogOf = (...args) => {
    const check = backlogOf(...args);
    checks.push(check.catch(() => undefined));
    return check;
  };
  return checks;
}

/** Runs a worker whose health is read all the time, as with `status` or metrics. Counts from its sixth minute. */
async function measure(pulsar: SharedPulsar, kind: Kind, connect: Connect, { handlers = 1, refusal = 0 } = {}) {
  const namespace = `public/idle-${randomUUID()}`;
  const jobs = `persistent://${namespace}/jobs`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.createPartitionedTopic(jobs, PARTITIONS);
  const recorder = await startFrameRecorder(pulsar.serviceUrl);
  onTestFinished(recorder.close);
  const admin = await startAdminProxy(pulsar.address.adminUrl, refusal);
  const clock = new SocketClock();
  const transport = connect({ serviceUrl: recorder.serviceUrl, adminUrl: admin.adminUrl, clock });
  const backlogChecks = connect === withWire ? [] : trackBacklogChecks(transport);
  const runtime = await Runtime.start({
    ...{ transport, clock, namespace, callTimeoutMs: hours(1) },
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    handlers: Array.from({ length: handlers }, (_, n) =>
      defineHandler({
        ...{ name: `work-${n}`, subscription: `s${n}`, handle: () => success() },
        source: kind.isPattern === true ? { pattern: /jobs/ } : 'jobs',
        ...kind.options,
      }),
    ),
  });
  onTestFinished(async () => {
    await runtime.close();
  });
  const producer = wire({ serviceUrl: pulsar.serviceUrl });
  for (let partition = 0; kind.isDelayed === true && partition < PARTITIONS; partition++) {
    const publisher = await producer.publisher(`${jobs}-partition-${partition}`);
    const message = { payload: Buffer.from('1'), properties: {}, deliverAtMs: Date.now() + hours(1) };
    await publisher.publish(message, publisher.nextSequenceId());
  }
  await producer.close();

  const pass = async (durationMs: number): Promise<void> => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += STEP_MS) {
      runtime.health();
      await clock.advanceBy(STEP_MS);
      await transport.ping?.(`persistent://${namespace}/${BARRIER}`).catch(() => undefined);
      await Promise.all([...admin.calls, ...backlogChecks]);
    }
  };
  await pass(minutes(5));
  const before = { frames: recorder.frames.length, calls: admin.calls.length };
  await pass(minutes(MEASURED_MINUTES));
  const commands = recorder.frames
    .slice(before.frames)
    .filter((frame) => !frame.includes(BARRIER))
    .map((frame) => String(decodeFrame(frame).command?.name))
    .filter((name) => name !== 'PING' && name !== 'PONG');
  const requests = [...commands, ...admin.calls.slice(before.calls).map(() => 'admin API')];
  const rate = requests.length / MEASURED_MINUTES / (kind.partitions ?? PARTITIONS);
  expect(runtime.health().map(({ state }) => state)).toEqual(Array(handlers).fill('running'));
  return { requests, rate, adminCallCount: admin.calls.length };
}

test.for(Object.keys(KINDS) as (keyof typeof KINDS)[])(
  'an idle handler on wire() sends at most two requests per partition and minute: %s',
  async (name, { pulsar, annotate }) => {
    const { requests, rate } = await measure(pulsar, KINDS[name], withWire);
    await annotate(`${rate} requests per partition and minute`);

    expect(rate, requests.join()).toBeLessThanOrEqual(2);
    expect(requests).toContain(name === 'pattern' ? 'GET_TOPICS_OF_NAMESPACE' : 'PARTITIONED_METADATA');
  },
);

test.for(['Shared', 'Key_Shared', 'Failover', 'Exclusive', 'retry topic'] as const)(
  'an idle handler on pulsar() sends at most two requests per partition and minute: %s',
  async (name, { pulsar, module, annotate }) => {
    const connect: Connect = ({ serviceUrl, clock }) => official({ serviceUrl, clock, module });
    const { requests, rate } = await measure(pulsar, KINDS[name], connect);
    await annotate(`${rate} requests per partition and minute`);

    expect(rate, requests.join()).toBeLessThanOrEqual(2);
    expect(requests).toContain('PARTITIONED_METADATA');
    expect(requests.filter((request) => request === 'GET_TOPICS_OF_NAMESPACE').length).toBeLessThanOrEqual(2);
  },
);

test('the handlers of one topic share the check for new partitions', async ({ pulsar }) => {
  const { requests } = await measure(pulsar, KINDS.broadcast, withWire, { handlers: 5 });

  // The jitter shortens a pause by up to a tenth. Each handler also looks for two old retry topics once.
  expect(requests.filter((name) => name === 'PARTITIONED_METADATA').length).toBeLessThanOrEqual(12 + 5 * 2);
});

test('a consumer asks the admin API only once if it is refused', async ({ pulsar }) => {
  const { adminCallCount } = await measure(pulsar, KINDS.Key_Shared, withWire, { refusal: 403 });

  expect(adminCallCount).toBe(PARTITIONS);
});
