// A publish from the call to the receipt: its place in the queue, its timeout, its memory and its sequence id.
import { describe, expect, it } from 'vitest';
import type { CommandBody } from '../../../../../../src/pulsar/client/protocol/commands.js';
import { closedAfterTest } from '../../../../../support/closed-after-test.js';
import { TOPIC } from '../../../../../support/fakes/scripted-consumer.js';
import { connectedWith, type Script, type WireServer } from '../../../../../support/fakes/wire-server.js';
import { FaultyProxy } from '../../../../../support/servers/real-pulsar/faulty-proxy.js';
import { all, count, entries, inVirtualTime, message, start } from '../../transaction-kit.js';

const SILENT_SENDS: Script = { SEND: () => undefined };
const QUOTA_EXCEPTION = 8;
const TOPIC_TERMINATED = 15;

const codeOf = (publish: Promise<unknown>) =>
  publish.then(
    () => 'resolved',
    (error: unknown) => (error as { code: string }).code,
  );

function confirm(server: WireServer, { producerId, sequenceId }: CommandBody<'SEND'>, ledgerId = 1): void {
  server.peers.at(-1)!.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId, entryId: ledgerId } });
}

describe('a publish that waits for room', () => {
  it('fails after an earlier publish that times out, so that retries keep their order', async () => {
    const time = inVirtualTime();
    const { client, server } = await start(SILENT_SENDS, time);
    const publisher = await client.publisher(TOPIC, { batching: false, maxPendingMessages: 2, sendTimeoutMs: 1_000 });
    const failed: string[] = [];
    const publish = (text: string) => publisher.publish(message(text)).catch(() => failed.push(text));
    const calls = [publish('1'), publish('2')];
    await time.clock.advanceBy(900);
    calls.push(publish('3'));

    await time.clock.advanceBy(100);
    await Promise.all(calls);
    await client.topicSchema(TOPIC);

    expect(failed).toEqual(['1', '2', '3']);
    expect(count(server, 'SEND')).toBe(2);
  });

  it('fails with the pending publishes when the quota is exceeded, and a retry with its old id is not trusted', async () => {
    const { client, server } = await start(SILENT_SENDS);
    const publisher = await client.publisher(TOPIC, { batching: false, maxPendingMessages: 1 });
    const calls = Promise.allSettled([0, 1].map((id) => publisher.publish(message('a'), id)));
    server.peers[0]!.send('SEND_ERROR', { ...(await server.command('SEND')), error: QUOTA_EXCEPTION, message: 'full' });
    expect((await calls).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
    const later = publisher.publish(message('b'), 2);
    confirm(server, await server.command('SEND', 2));
    await later;

    const retry = publisher.publish(message('a'), 1);
    confirm(server, await server.command('SEND', 3), -1);

    await expect(retry).rejects.toThrow('publish it with a new sequence id');
  });

  it('is sent once if the publish ahead of it is rejected because its transaction timed out', async () => {
    const time = inVirtualTime();
    const script = { ...SILENT_SENDS };
    const { client, server } = await start(script, { ...time, maxPendingBytes: 10_000 });
    const publisher = await client.publisher(TOPIC, { batching: { maxDelayMs: 0 } });
    const short = await client.newTransaction({ timeoutMs: 1_000 });
    const long = await client.newTransaction();
    const large = message('x'.repeat(9_990));
    const calls = [
      publisher.publish(large),
      publisher.publish(large, undefined, { transaction: short }),
      publisher.publish(message('pay'), undefined, { transaction: long }),
    ].map(codeOf);
    const first = await server.command('SEND');
    await time.clock.advanceBy(2_000);

    confirm(server, first);
    confirm(server, await server.command('SEND', 2));
    await long.commit();

    expect(await Promise.all(calls)).toEqual(['resolved', 'TRANSACTION_ENDED', 'resolved']);
    expect(all(server, 'SEND').map(({ sequenceId }) => sequenceId)).toEqual([0, 2]);
  });
});

it('a publish that waits for the transaction coordinator times out, with the publishes behind it', async () => {
  const time = inVirtualTime();
  const { client, server } = await start({ ADD_PARTITION_TO_TXN: () => undefined }, time);
  const publisher = await client.publisher(TOPIC, { batching: false, sendTimeoutMs: 1_000 });
  const transaction = await client.newTransaction();
  const calls = [publisher.publish(message('a'), undefined, { transaction }), publisher.publish(message('b'))];
  const codes = Promise.all(calls.map(codeOf));
  await server.command('ADD_PARTITION_TO_TXN');

  await time.clock.advanceBy(1_000);

  expect(await codes).toEqual(['CALL_TIMED_OUT', 'CALL_TIMED_OUT']);
  await server.settled();
  expect(count(server, 'SEND')).toBe(0);
});

it('timed-out messages count against maxPendingBytes until the socket has written them', async () => {
  const time = inVirtualTime();
  let proxyUrl = '';
  const { client, server } = await start(
    {
      CONNECT: (_, peer) => peer.send('CONNECTED', { serverVersion: 's', protocolVersion: 19, maxMessageSize: 5e6 }),
      LOOKUP: ({ requestId }, peer) =>
        peer.send('LOOKUP_RESPONSE', { requestId, response: 1, brokerServiceUrl: proxyUrl }),
    },
    { ...time, maxPendingBytes: 2 ** 22 },
  );
  const proxy = await FaultyProxy.start({ targetPort: Number(new URL(server.url).port) });
  closedAfterTest({ close: () => (client.destroy(), proxy.close()) });
  proxyUrl = proxy.serviceUrl;
  const publisher = await client.publisher(TOPIC, { batching: false, sendTimeoutMs: 1_000 });
  const large = { payload: Buffer.alloc(4_000_000), properties: {} };
  proxy.freeze();
  for (let round = 0; round < 20; round++) {
    const code = codeOf(publisher.publish(large));
    await time.clock.advanceBy(1_000);
    expect(await code).toBe('CALL_TIMED_OUT');
  }

  proxy.heal();
  await publisher.publish(large);

  // The operating system takes the first few.
  expect(count(server, 'SEND')).toBeLessThan(10);
});

describe('while a transactional entry awaits its receipt', () => {
  const SCALABLE: Script = {
    CONNECT: connectedWith({ supportsScalableTopics: true, supportsTcMetadataDiscovery: true }),
    SCALABLE_TOPIC_LOOKUP: ({ watchId }, peer) => {
      const segments = [{ segmentId: 0, hashStart: 0, hashEnd: 0xffff, state: 0 }];
      peer.send('SCALABLE_TOPIC_UPDATE', { watchId, layout: { epoch: 0, segments } });
    },
  };

  it('a classic topic gets further transactional entries, but no plain one', async () => {
    const { client, server } = await start(SILENT_SENDS);
    const publisher = await client.publisher(TOPIC, { batching: false });
    const transaction = await client.newTransaction();
    const receipts = [{ transaction }, { transaction }, {}].map((where) =>
      publisher.publish(message('a'), undefined, where),
    );
    const sends = [await server.command('SEND'), await server.command('SEND', 2)];
    await client.topicSchema(TOPIC);
    expect(count(server, 'SEND')).toBe(2);

    for (const send of sends) confirm(server, send);
    confirm(server, await server.command('SEND', 3));

    await expect(Promise.all(receipts)).resolves.toHaveLength(3);
  });

  it('a segment of a scalable topic gets no further entry', async () => {
    const { client, server } = await start({
      ...SILENT_SENDS,
      ...SCALABLE,
      WATCH_TC_ASSIGNMENTS: ({ watchId }, peer) => {
        const assignments = [{ tcId: 0, brokerServiceUrl: server.url }];
        peer.send('WATCH_TC_ASSIGNMENTS_UPDATE', { watchId, snapshot: { count: 1, assignments } });
      },
    });
    const publisher = await client.publisher('topic://public/default/t');
    const transaction = await client.newTransaction({ scalable: true });
    const receipts = ['a', 'b', 'c'].map((key) =>
      publisher.publish({ ...message(key), key }, undefined, { transaction }),
    );

    for (const sends of [1, 2, 3]) {
      const send = await server.command('SEND', sends);
      await client.topicSchema(TOPIC);
      expect(count(server, 'SEND')).toBe(sends);
      confirm(server, send);
    }

    await expect(Promise.all(receipts)).resolves.toHaveLength(3);
  });
});

describe('a producer with a fixed name', () => {
  it('does not trust a duplicate receipt after another producer used its name, and skips the used ids', async () => {
    let registrations = 0;
    const { client, server } = await start({
      ...SILENT_SENDS,
      PRODUCER: ({ requestId }, peer) =>
        peer.send('PRODUCER_SUCCESS', { requestId, producerName: 'p', lastSequenceId: registrations++ ? 40 : -1 }),
    });
    const publisher = await client.publisher(TOPIC, { producerName: 'p', batching: false });
    const receipt = publisher.publish(message('a'));
    await server.command('SEND');

    server.peers[0]!.cut();
    confirm(server, await server.command('SEND', 2), -1);

    await expect(receipt).rejects.toThrow('publish it with a new sequence id');
    expect(publisher.nextSequenceId()).toBe(41);
  });

  it('uses new chunk ids after it is reopened', async () => {
    const { client, server } = await start();
    for (let run = 0; run < 2; run++) {
      const publisher = await client.publisher(TOPIC, { producerName: 'p', batching: false, chunking: true });
      await publisher.publish(message('x'.repeat(150_000)));
      await publisher.close();
    }

    const [first, second, third, fourth] = entries(server).map(({ uuid }) => uuid);

    expect([second, fourth]).toEqual([first, third]);
    expect(third).not.toBe(first);
  });
});

it.each(['publisher', 'client'] as const)('closing the %s and then the client waits for receipts', async (first) => {
  const { client, server } = await start(SILENT_SENDS);
  const publisher = await client.publisher(TOPIC);
  const outcome = codeOf(publisher.publish(message('a')));

  const closing = Promise.all([{ publisher, client }[first].close(), client.close()]);
  confirm(server, await server.command('SEND'));
  await closing;

  expect(await outcome).toBe('resolved');
});

it('round-robin routing moves on from a terminated partition', async () => {
  let terminatedId: number | undefined;
  const { client } = await start({
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: 2, response: 0 }),
    SEND: ({ producerId, sequenceId }, peer) =>
      producerId === (terminatedId ??= producerId)
        ? peer.send('SEND_ERROR', { producerId, sequenceId, error: TOPIC_TERMINATED, message: 'terminated' })
        : peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } }),
  });
  const publisher = await client.publisher(TOPIC);
  const codes: string[] = [];

  for (let sent = 0; sent < 4; sent++) codes.push(await codeOf(publisher.publish(message('a'))));

  expect(codes).toEqual(['TOPIC_TERMINATED', 'resolved', 'TOPIC_TERMINATED', 'resolved']);
});
