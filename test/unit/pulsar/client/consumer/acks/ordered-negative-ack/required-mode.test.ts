// A subscription requires ordered nacks, but a broker does not support them (K-50). Two scripted brokers have one
// partition each.
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { SubscriptionState } from '../../../../../../../src/ports/transport.js';
import type { CommandName } from '../../../../../../../src/pulsar/client/protocol/commands.js';
import { startClient } from '../../../../../../support/fakes/scripted-consumer.js';
import { SocketClock, WireServer, connectedWith, type Script } from '../../../../../../support/fakes/wire-server.js';

const TOPIC = 'persistent://public/default/t';
const FIRST = `${TOPIC}-partition-0`;
const SECOND = `${TOPIC}-partition-1`;
const SPEC = {
  topics: [TOPIC],
  subscription: 's',
  type: 'key-shared',
  prefetch: 10,
} as const;
const keepsOrder = connectedWith({ supportsKeyOrderedNegativeAck: true });
const cannot = connectedWith({ supportsTopicWatchers: true });
/** Virtual time runs far ahead of the sockets: no answer may be late for it. */
const PATIENT = { keepAliveMs: 10_000_000, requestTimeoutMs: 10_000_000, connectTimeoutMs: 10_000_000 };

const servers: WireServer[] = [];
afterEach(async () => {
  for (const server of servers.splice(0)) await server.close();
});

/** The first partition is on the first broker, which keeps the order, the second one on the other. */
async function start({ second = keepsOrder, partitions = 2 } = {}) {
  const clock = new SocketClock();
  const other: Script = { CONNECT: second };
  const otherServer = await WireServer.start(other);
  servers.push(otherServer);
  const cluster = { partitions };
  const script: Script = {
    CONNECT: keepsOrder,
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: cluster.partitions, response: 0 }),
    LOOKUP: ({ requestId, topic }, peer) => {
      const url = topic === SECOND ? otherServer.url : started.server.url;
      peer.send('LOOKUP_RESPONSE', { requestId, response: 1, brokerServiceUrl: url });
    },
  };
  const started = await startClient(script, { clock, experimentalOrderedNegativeAck: true, ...PATIENT });
  return {
    ...started,
    ...{ otherServer, other, cluster, clock },
    /** Lets time pass until `holds`. */
    passing: (holds: () => void, stepMs = 50) =>
      vi.waitFor(
        () => {
          void clock.advanceBy(stepMs);
          holds();
        },
        { timeout: 60_000, interval: 5 },
      ),
  };
}

const named = (server: WireServer, name: CommandName): number =>
  server.received.filter((command) => command.name === name).length;
const stateOf = (states: readonly SubscriptionState[], topic: string) => states.find((state) => state.topic === topic);

describe('requiring nacks that keep key order (orderedNegativeAck: required)', () => {
  it("fails the whole subscription if one partition's broker lacks support, and the error names that partition", async () => {
    const { client, server, otherServer } = await start({ second: cannot });

    await expect(client.openSubscription({ ...SPEC, orderedNegativeAck: 'required' })).rejects.toMatchObject({
      ...{ code: 'NOT_SUPPORTED', retriable: false },
      message: `${SECOND}: "orderedNegativeAck" is "required", but the broker does not support it`,
    });

    expect([named(server, 'SUBSCRIBE'), named(server, 'CLOSE_CONSUMER'), named(server, 'FLOW')]).toEqual([1, 1, 0]);
    expect(named(otherServer, 'SUBSCRIBE')).toBe(0);
  });

  it('suspends only the partition that moves to a broker without ordered nacks, and resumes it on a broker that has them', async () => {
    const { client, server, otherServer, other, passing, lines } = await start();
    const subscription = await client.openSubscription({ ...SPEC, orderedNegativeAck: 'required' });
    const told: string[] = [];
    subscription.onState(({ topic, state }) => {
      if (topic === SECOND) told.push(state);
    });
    const moved = async (to: NonNullable<Script['CONNECT']>, state: SubscriptionState['state']) => {
      other.CONNECT = to;
      const { connection } = stateOf(subscription.states(), SECOND)!;
      otherServer.peers.at(-1)?.cut();
      await passing(() => {
        const now = stateOf(subscription.states(), SECOND);
        expect(now).toMatchObject({ state });
        expect(now!.connection).toBeGreaterThan(connection);
      });
    };

    await otherServer.command('FLOW');
    await moved(cannot, 'suspended');
    subscription.pause();
    subscription.resume();
    await otherServer.settled();
    const suspended = subscription.states();
    const grantedWhileSuspended = named(otherServer, 'FLOW');
    await moved(keepsOrder, 'connected');
    await otherServer.command('FLOW', 2);

    expect(stateOf(suspended, SECOND)).toMatchObject({ state: 'suspended', orderedNegativeAck: false });
    expect(stateOf(suspended, FIRST)).toMatchObject({ state: 'connected', orderedNegativeAck: true, connection: 1 });
    expect(grantedWhileSuspended).toBe(1);
    expect(stateOf(subscription.states(), SECOND)).toMatchObject({ state: 'connected', orderedNegativeAck: true });
    expect(told).toEqual(['connected', 'lost', 'suspended', 'lost', 'connected']);
    expect(lines.filter(({ level }) => level === 'error').map(({ text }) => text)).toEqual([
      `subscription "s" is suspended on ${SECOND}: "orderedNegativeAck" is "required", but the broker does not support it`,
    ]);
    expect(named(server, 'SUBSCRIBE')).toBe(1);
  });

  it('logs a suspended partition at most once a minute', async () => {
    const { client, otherServer, other, passing, lines, clock } = await start();
    const subscription = await client.openSubscription({ ...SPEC, orderedNegativeAck: 'required' });
    other.CONNECT = cannot;
    const again = async (): Promise<void> => {
      const { connection } = stateOf(subscription.states(), SECOND)!;
      otherServer.peers.at(-1)?.cut();
      await passing(() => expect(stateOf(subscription.states(), SECOND)!.connection).toBeGreaterThan(connection), 1);
    };
    const errors = () => lines.filter(({ level }) => level === 'error').length;

    for (let round = 0; round < 5; round++) await again();
    const inTheFirstMinute = errors();
    await clock.advanceBy(60_000);
    await again();

    expect([inTheFirstMinute, errors()]).toEqual([1, 2]);
  });

  it('suspends a newly added partition whose broker lacks ordered nacks, while the other partition stays connected', async () => {
    const { client, cluster, passing, otherServer } = await start({ second: cannot, partitions: 1 });
    const subscription = await client.openSubscription({ ...SPEC, orderedNegativeAck: 'required' });
    cluster.partitions = 2;

    await passing(() => expect(subscription.topics()).toEqual([FIRST, SECOND]), 5_000);

    await otherServer.settled();
    expect(subscription.states()).toMatchObject([{ state: 'connected' }, { state: 'suspended' }]);
    expect(named(otherServer, 'SUBSCRIBE')).toBe(1);
    expect(named(otherServer, 'FLOW')).toBe(0);
  });
});

describe('a consumer with optional key-ordered nacks (orderedNegativeAck: best-effort)', () => {
  it('reads all partitions and reports which connections support ordered nacks', async () => {
    const { client, otherServer } = await start({ second: cannot });

    const subscription = await client.openSubscription({ ...SPEC, orderedNegativeAck: 'best-effort' });

    await otherServer.command('FLOW');
    expect(subscription.states()).toMatchObject([
      { topic: FIRST, state: 'connected', orderedNegativeAck: true },
      { topic: SECOND, state: 'connected', orderedNegativeAck: false },
    ]);
  });
});
