// Brokers that are silent, unready or reject a consumer, on virtual time and with default options.
import { describe, expect, it, onTestFinished } from 'vitest';
import { Runtime, consoleLogger, defineHandler, success, topic } from '../../../../../src/index.js';
import { WireClient, wire } from '../../../../../src/wire.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { TestAuthority } from '../../../../support/fixtures/test-certificates.js';
import { SocketClock, WireServer, type Script } from '../../../../support/fakes/wire-server.js';
import { cluster } from '../transaction-kit.js';
import { skipWithoutProgram } from '../../../../support/programs.js';

const SERVICE_NOT_READY = 6;
const AUTHORIZATION_ERROR = 4;
const ignore = (): void => undefined;
const notReady: NonNullable<Script['LOOKUP']> = ({ requestId }, peer) =>
  peer.send('LOOKUP_RESPONSE', { requestId, response: 2, error: SERVICE_NOT_READY });

async function broker(script: Script = {}): Promise<WireServer> {
  return closedAfterTest(await WireServer.start(script));
}

function clientOf(...servers: readonly WireServer[]) {
  const clock = new SocketClock();
  const serviceUrl = `pulsar://${servers.map(({ url }) => new URL(url).host).join(',')}`;
  const client = new WireClient({ serviceUrl, clock, random: () => 0 });
  onTestFinished(() => client.destroy());
  return { client, clock };
}

async function worker(sources: readonly string[], script: Script = {}) {
  const server = await broker(script);
  const clock = new SocketClock();
  const log: string[] = [];
  const transport = wire({ serviceUrl: server.url, clock, random: () => 0.5 });
  onTestFinished(() => transport.destroy());
  const handlers = sources.map((name) =>
    defineHandler({ name, source: topic(name), subscription: 's', handle: () => success() }),
  );
  const logger = consoleLogger({ level: 'info', write: (line) => void log.push(line) });
  const runtime = await Runtime.start({ transport, clock, handlers, logger });
  const pass = (ms: number): Promise<void> => {
    const endMs = clock.now() + ms;
    return clock.advanceUntil(() => clock.now() >= endMs, { stepMs: ms / 100 });
  };
  const count = (text: string): number => log.filter((line) => line.includes(text)).length;
  return { script, server, clock, runtime, pass, count };
}

describe('a worker', () => {
  it.each([
    ['a consumer', ['orders']],
    ['only a producer', []],
  ])(
    'with %s logs "progress stalled" once when the broker stops answering pings, and "stall ended" after reconnecting',
    async (_, sources) => {
      const { script, server, clock, runtime, pass, count } = await worker(sources);
      if (sources.length === 0) await runtime.publisher(topic('orders')).publish(1);
      await pass(20_000);
      expect(count('progress stalled')).toBe(0);

      Object.assign(script, { PING: ignore, CONNECT: ignore });
      await pass(10_000);
      expect(runtime.stalls()).toMatchObject([{ reason: expect.stringContaining('does not answer pings') as unknown }]);
      expect([server.peers.length, count('broker connection failed')]).toEqual([1, 0]);

      await pass(300_000);
      expect([count('progress stalled'), count('stall ended')]).toEqual([1, 0]);
      Object.assign(script, { PING: undefined, CONNECT: undefined });
      await clock.advanceUntil(() => runtime.stalls().length === 0, { stepMs: 500 });
      expect(server.received.filter(({ name }) => name === 'SUBSCRIBE' || name === 'PRODUCER')).toHaveLength(2);
      expect(count('stall ended')).toBe(1);
    },
  );

  it("shows the broker's error in health() while a new partition rejects its consumer, then recovers", async () => {
    let partitions = 1;
    const { script, clock, runtime } = await worker(['orders'], {
      PARTITIONED_METADATA: ({ requestId }, peer) =>
        peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions, response: 0 }),
    });
    script.SUBSCRIBE = ({ requestId }, peer) =>
      peer.send('ERROR', { requestId, error: AUTHORIZATION_ERROR, message: 'no permission' });
    partitions = 2;
    await clock.advanceUntil(() => runtime.stalls().length > 0, { stepMs: 250, maxMs: 120_000 });
    expect(runtime.health()[0]?.reason).toContain('no permission');

    delete script.SUBSCRIBE;
    await clock.advanceUntil(() => runtime.health()[0]?.state === 'running', { maxMs: 70_000 });
  });

  it('reports "degraded" in health() only for the handler whose consumer the broker rejects on reconnect', async () => {
    const { script, server, clock, runtime, pass } = await worker(['orders', 'refunds']);
    script.SUBSCRIBE = ({ requestId }, peer) =>
      peer.send('ERROR', { requestId, error: AUTHORIZATION_ERROR, message: 'no permission' });
    const { consumerId } = await server.command('SUBSCRIBE');
    server.peers[0]?.send('CLOSE_CONSUMER', { consumerId, requestId: -1 });
    await pass(10_000);
    expect(runtime.health()).toMatchObject([
      { state: 'degraded', reason: expect.stringContaining('no permission') as unknown },
      { state: 'running' },
    ]);

    delete script.SUBSCRIBE;
    await clock.advanceUntil(() => runtime.health()[0]?.state === 'running', { maxMs: 70_000 });
  });
});

describe('lookups', () => {
  it.each<[string, Script]>([
    ['owner', { LOOKUP: notReady }],
    [
      'partitions',
      {
        PARTITIONED_METADATA: ({ requestId }, peer) =>
          peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, response: 1, error: SERVICE_NOT_READY }),
      },
    ],
  ])("of a topic's %s move to the next host without delay when one answers ServiceNotReady", async (_, script) => {
    const unready = await broker(script);
    const ready = await broker();
    const { client } = clientOf(unready, ready);
    await client.publisher('a');
    const asked = unready.received.length;
    await client.publisher('b');

    expect(unready.received).toHaveLength(asked);
    expect(ready.received.filter(({ name }) => name === 'PRODUCER')).toHaveLength(2);
  });

  it('succeed by retrying a host that was not ready when the other host does not answer', async () => {
    const script: Script = {
      LOOKUP: (body, peer) => {
        delete script.LOOKUP;
        notReady(body, peer);
      },
    };
    const silent = await broker({ LOOKUP: ignore });
    const other = await broker(script);
    const { client, clock } = clientOf(silent, other);
    const opening = client.publisher('a');
    await silent.command('LOOKUP');
    await clock.advanceUntil(() => other.received.some(({ name }) => name === 'PRODUCER'), { maxMs: 15_000 });

    await expect(opening).resolves.toBeDefined();
  });

  it.each([
    ['owns', 1, { CONNECT: ignore }],
    ['is asked about', 0, { LOOKUP: ignore }],
  ] as const)(
    'succeed for a healthy topic while an unresponsive broker %s many other topics',
    async (_, response, script) => {
      const silent = await broker(script);
      const service: WireServer = await broker({
        LOOKUP: ({ requestId, topic: name }, peer) =>
          peer.send(
            'LOOKUP_RESPONSE',
            name.endsWith('healthy')
              ? { requestId, response: 1, brokerServiceUrl: service.url }
              : { requestId, response, brokerServiceUrl: silent.url },
          ),
      });
      const { client } = clientOf(service);
      for (let n = 0; n < 60; n++) client.publisher(`stuck-${n}`).catch(ignore);
      await service.command('LOOKUP', 50);

      await expect(client.publisher('healthy')).resolves.toBeDefined();
    },
  );
});

it('client.destroy() rejects pending publishes, lookups and commits, and leaves no timer running', async () => {
  const script: Script = cluster({ SEND: ignore, CLOSE_CONSUMER: ignore, END_TXN: ignore });
  const server = await broker(script);
  const { client, clock } = clientOf(server);
  await client.subscribe({ topics: ['a'], subscription: 's' });
  const publisher = await client.publisher('a', { batching: false });
  const transaction = await client.newTransaction();
  script.LOOKUP = notReady;
  const calls = Promise.allSettled([
    publisher.publish({ payload: Buffer.from('x'), properties: {} }),
    client.publisher('b'),
    transaction.commit(),
  ]);
  await server.command('END_TXN');
  await server.command('LOOKUP', 4);
  await clock.advanceBy(0);
  const closing = client.close();
  client.destroy();
  await closing;

  expect(await calls).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }, { status: 'rejected' }]);
  expect(clock.pendingTimers).toEqual([]);
});

it('connecting to a TLS port without TLS fails with an error that suggests pulsar+ssl://', async (context) => {
  skipWithoutProgram(context, 'openssl');
  const authority = new TestAuthority();
  onTestFinished(() => authority.remove());
  const server = closedAfterTest(await WireServer.start({}, authority.issue()));
  const client = closedAfterTest(new WireClient({ serviceUrl: server.url.replace('+ssl', ''), operationTimeoutMs: 0 }));

  await expect(client.publisher('a')).rejects.toThrow('use pulsar+ssl://');
});
