// Partitions that are added to a topic while it is published to and read, against a scripted server.
import { describe, expect, it, vi } from 'vitest';
import type { WireOptions } from '../../../../../src/wire.js';
import { startClient } from '../../../../support/fakes/scripted-consumer.js';
import { SocketClock, type Script } from '../../../../support/fakes/wire-server.js';

const TOPIC = 'persistent://public/default/t';
const partition = (index: number): string => `${TOPIC}-partition-${index}`;

/** A server with a topic of two partitions, until `grow` says otherwise. */
async function start(script: Script = {}, options: Partial<WireOptions> = {}) {
  const clock = new SocketClock();
  let partitions = 2;
  const answers: Script = {
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions, response: 0 }),
    ...script,
  };
  // Virtual time runs far ahead of the sockets: no answer may be late for it.
  const patient = { keepAliveMs: 10_000_000, requestTimeoutMs: 10_000_000, connectTimeoutMs: 10_000_000 };
  const started = await startClient(answers, { clock, ...patient, ...options });
  return {
    ...started,
    clock,
    answers,
    grow: (to: number): void => void (partitions = to),
    /** Lets time pass until `holds`. */
    passing: (holds: () => void) =>
      vi.waitFor(
        () => {
          void clock.advanceBy(5_000);
          holds();
        },
        { timeout: 60_000, interval: 5 },
      ),
  };
}

describe('a subscription to a topic that gains partitions', () => {
  it('reads new partitions from the earliest message, whatever its initial position', async () => {
    const { client, grow, passing, server } = await start();
    const subscription = await client.subscribe({ topics: [TOPIC], subscription: 's', initialPosition: 'latest' });
    grow(4);

    await passing(() => expect(subscription.topics()).toEqual([0, 1, 2, 3].map(partition)));

    const positions = server.received.flatMap(({ name, body }) =>
      name === 'SUBSCRIBE' ? [(body as { initialPosition?: number }).initialPosition] : [],
    );
    expect(positions).toEqual([0, 0, 1, 1]);
  });

  it('does not poll for partitions after close, or when partitionsUpdateMs is off', async () => {
    const { client, clock, server } = await start();
    const asked = (): number => server.received.filter(({ name }) => name === 'PARTITIONED_METADATA').length;
    const options = { topics: [TOPIC], subscription: 's' };
    await client.subscribe({ ...options, partitionsUpdateMs: false });
    await (await client.subscribe(options)).close();

    await client.publisher(TOPIC, { partitionsUpdateMs: 0 });
    expect(asked()).toBe(3);

    await clock.advanceBy(600_000);
    // A poll would reach the server before this publisher's own request.
    await client.publisher(TOPIC);

    expect(asked()).toBe(4);
  });
});

describe('a publisher on a topic that gains partitions', () => {
  const message = { payload: Buffer.from('one'), properties: {} };

  it('publishes to new partitions once their producers are open', async () => {
    const { client, grow, passing, server } = await start();
    const publisher = await client.publisher(TOPIC, { batching: false, routing: (_, partitions) => partitions - 1 });
    await expect(publisher.publish(message, publisher.nextSequenceId())).resolves.toMatchObject({ partition: 1 });
    grow(3);

    await passing(() => expect(publisher.topics()).toHaveLength(3));

    await expect(publisher.publish(message, publisher.nextSequenceId())).resolves.toMatchObject({ partition: 2 });
    expect(server.received.filter(({ name }) => name === 'PRODUCER')).toHaveLength(3);
  });

  it("stays on its current partitions if a new partition's producer fails to open, and adds the new ones on a retry", async () => {
    const { client, grow, passing, answers, server, lines } = await start({}, { operationTimeoutMs: 0 });
    const publisher = await client.publisher(TOPIC);
    let refused = 0;
    answers.PRODUCER = ({ requestId, topic }, peer) =>
      topic === partition(3) && refused++ < 1
        ? peer.send('ERROR', { requestId, error: 6, message: 'not ready' })
        : peer.send('PRODUCER_SUCCESS', { requestId, producerName: 'p' });
    grow(4);

    await passing(() => expect(lines.map(({ text }) => text)).toContainEqual(expect.stringMatching('will be retried')));
    expect(publisher.topics()).toHaveLength(2);
    await server.command('CLOSE_PRODUCER');

    await passing(() => expect(publisher.topics()).toEqual([0, 1, 2, 3].map(partition)));
  });
});

it('a poll that finds no new partition logs no growth', async () => {
  const { client, passing, server, lines } = await start();
  await client.publisher(TOPIC);

  await passing(() => expect(server.received.filter(({ name }) => name === 'PARTITIONED_METADATA')[2]).toBeDefined());

  expect(lines.filter(({ text }) => text.includes('grew'))).toEqual([]);
});
