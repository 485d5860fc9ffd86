// The broker stores each chunk as an entry. A Shared subscription sends all chunks of a message to one consumer.
import { describe, expect, it } from 'vitest';
import type { ProducerHandle } from '../../../../../../src/pulsar/broker/clients/producer-handle.js';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestBroker, message } from '../../broker-kit.js';

/** A producer that sends chunks one by one, as `m0` of `m0 m1 m2`. */
class Chunks {
  readonly #producer: ProducerHandle;
  readonly #sequenceIds = new Map<string, number>();

  constructor(test: TestBroker, producerName?: string) {
    this.#producer = test.broker.producer({ topic: TOPIC, producerName });
  }

  /** @param texts name and index, of messages in three chunks. */
  async send(...texts: readonly string[]): Promise<number[]> {
    const ids = texts.map((text) => {
      const [uuid = '', index = ''] = text;
      const sequenceId = this.#sequenceIds.get(uuid) ?? this.#sequenceIds.size;
      this.#sequenceIds.set(uuid, sequenceId);
      const chunk = { uuid, index: Number(index), count: 3, totalBytes: 6 };
      return this.#producer.publish(message(text), sequenceId, chunk);
    });
    await settlePromises();
    return (await Promise.all(ids)).map(({ entryId }) => entryId);
  }
}

async function two(options: ConstructorParameters<typeof TestBroker>[0] = {}, permits = 100) {
  const test = new TestBroker({ roundRobinChunk: 1, ...options });
  const a = await test.connect('shared', 'a', { permits });
  const b = await test.connect('shared', 'b', { permits: 100 });
  return { test, a, b, chunks: new Chunks(test) };
}

describe('chunk dispatch on Shared', () => {
  it('G-10: all chunks of a message go to the consumer that got the first, even when interleaved', async () => {
    const { a, b, chunks } = await two();
    await chunks.send('m0', 'n0', 'm1', 'n1', 'n2', 'm2');

    expect([a.take(), b.take()]).toEqual(['m0 m1 m2', 'n0 n1 n2']);
  });

  it('G-10: chunks from two producers with the same uuid are kept separate', async () => {
    const { test, a, b, chunks } = await two();
    await chunks.send('m0');
    await new Chunks(test).send('m0', 'm1', 'm2');
    await chunks.send('m1', 'm2');

    expect([a.take(), b.take()]).toEqual(['m0 m1 m2', 'm0 m1 m2']);
  });

  it("G-10: a chunk waits for its consumer's permits and blocks new messages meanwhile", async () => {
    const { test, a, b, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    await test.publish('next');
    expect([a.take(), b.take(), test.stats().replay]).toEqual(['m0', '', 1]);
    await a.flow(1);
    expect([a.take(), b.take()]).toEqual(['m1', '']);
    await a.flow(1);

    expect([a.take(), b.take(), test.stats().replay]).toEqual(['m2', 'next', 0]);
  });

  it('S-20: a nacked chunk is redelivered before later chunks that wait for permits', async () => {
    const { test, a, b, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    await test.publish('next');
    await a.nack('m0');
    a.take();
    await a.flow(3);

    expect([a.take(), b.take()]).toEqual(['m0* m1 m2', 'next']);
  });

  it("S-24: a closed consumer's pending and waiting chunks go to another consumer in order", async () => {
    const { test, a, b, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    await test.publish('next');
    await a.close();

    expect(b.take()).toBe('m0 m1 m2 next');
  });

  it('a chunk that is acknowledged while it waits for permits is not delivered, and later messages are', async () => {
    const { test, a, b, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    await test.publish('next');
    const id = a.id('m0');
    void b.handle.acknowledge([1, 2].map((entryId) => ({ ...id, entryId })));
    await settlePromises();

    expect([a.take(), b.take(), test.stats().replay]).toEqual(['m0', 'next', 0]);
  });

  it('a chunk that expires while it waits for permits is not delivered (S-29)', async () => {
    const { test, a, b, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    await test.clock.advanceBy(2_000);
    test.broker.expireMessages('t', 's', 1_000);
    await test.publish('next');

    expect([a.take(), b.take(), test.stats().replay]).toEqual(['m0', 'next', 0]);
  });

  it('after a topic unload, a new consumer gets all chunks that were assigned to the previous consumer', async () => {
    const { test, chunks } = await two({}, 1);
    await chunks.send('m0', 'm1', 'm2');
    test.broker.unload('t');
    await settlePromises();
    const next = await test.connect('shared', 'c');

    expect([next.take(), test.stats().replay]).toEqual(['m0 m1 m2', 0]);
  });

  it("once a message's first chunk is acknowledged, a nacked later chunk is redelivered without blocking other messages", async () => {
    const { test, a, b, chunks } = await two();
    await chunks.send('m0', 'm1', 'm2');
    await a.ack('m0');
    a.take();
    await a.nack('m2');
    await test.publish('1', '2');

    expect([a.take(), b.take()]).toEqual(['m2* 2', '1']);
  });
});

describe('chunk dispatch on other subscription types', () => {
  it('Key_Shared sends all chunks of a message to one consumer (K-01)', async () => {
    const test = new TestBroker();
    const clients = [await test.connect('key-shared', 'a'), await test.connect('key-shared', 'b')];
    await new Chunks(test).send('m0', 'n0', 'o0', 'm1', 'n1', 'o1', 'm2', 'n2', 'o2');

    const taken = clients.map((client) => client.take());
    for (const name of ['m', 'n', 'o']) {
      const chunk = new RegExp(`${name}\\d`, 'g');
      expect(taken.map((texts) => texts.match(chunk)?.join(' ')).filter((texts) => texts !== undefined)).toEqual([
        `${name}0 ${name}1 ${name}2`,
      ]);
    }
  });

  it('Exclusive sends chunks in stored order, and each counts as a permit and a backlog entry', async () => {
    const test = new TestBroker();
    const client = await test.connect('exclusive', 'c', { permits: 5 });
    await new Chunks(test).send('m0', 'n0', 'm1', 'm2');

    expect(client.take()).toBe('m0 n0 m1 m2');
    expect([test.stats().consumers[0]?.permits, test.stats().backlog]).toEqual([1, 4]);
  });
});

describe('broker deduplication of chunks', () => {
  it('drops only the last chunk of a resent message, and stores the earlier chunks again (S-44)', async () => {
    const test = new TestBroker({ deduplication: true });
    const client = await test.connect('exclusive');
    const first = new Chunks(test, 'p');

    expect(await first.send('m0', 'm1', 'm2')).toEqual([0, 1, 2]);
    expect(await first.send('m0', 'm1', 'm2')).toEqual([3, 4, -1]);
    expect(await first.send('n0', 'n1', 'n2')).toEqual([5, 6, 7]);
    expect(client.take()).toBe('m0 m1 m2 m0 m1 n0 n1 n2');
  });
});

describe('chunk validation', () => {
  it.each([
    [{ uuid: '', index: 0, count: 2, totalBytes: 2 }, '"uuid"'],
    [{ uuid: 'm', index: 0, count: 1, totalBytes: 2 }, '"count" must be an integer of 2 or more, got 1'],
    [{ uuid: 'm', index: 2, count: 2, totalBytes: 2 }, '"index" must be an integer from 0 to "count" - 1, got 2'],
    [{ uuid: 'm', index: -1, count: 2, totalBytes: 2 }, '"index" must be'],
    [{ uuid: 'm', index: 0, count: 2, totalBytes: 1 }, '"totalBytes" must be an integer of 2 or more, got 1'],
  ])('the chunk metadata %j is rejected', async (chunk, reason) => {
    const producer = new TestBroker().broker.producer({ topic: TOPIC });

    await expect(producer.publish(message('m0'), 0, chunk)).rejects.toThrow(reason);
  });

  it('a chunk is rejected on a non-persistent topic', async () => {
    const producer = new TestBroker().broker.producer({ topic: 'non-persistent://public/default/t' });
    const chunk = { uuid: 'm', index: 0, count: 2, totalBytes: 4 };

    await expect(producer.publish(message('m0'), 0, chunk)).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
  });
});
