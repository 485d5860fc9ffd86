import { describe, expect, it } from 'vitest';
import type { BrokerStore } from '../../../../../src/pulsar/broker/log/broker-store.js';
import type { ProducerHandle } from '../../../../../src/embedded.js';
import type { MessageId } from '../../../../../src/core/message/message-id.js';
import { hours } from '../../../../../src/core/base/options.js';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { TOPIC, TestBroker, message } from '../broker-kit.js';

const place = ({ ledgerId, entryId }: MessageId): string => `${ledgerId}:${entryId}`;
const NOWHERE = '-1:-1';

const deduplicating = (store?: BrokerStore): TestBroker => new TestBroker({ deduplication: true, store });
const open = ({ broker }: TestBroker, producerName = 'n'): ProducerHandle =>
  broker.producer({ topic: TOPIC, producerName });
const publish = async (producer: ProducerHandle, sequenceId: number): Promise<string> =>
  place(await producer.publish(message(`${sequenceId}`), sequenceId));

describe("S-44: the broker's message deduplication", () => {
  it('is off by default, so a repeated sequence id is stored twice (S-45)', async () => {
    const test = new TestBroker();
    const producer = open(test);
    expect([await publish(producer, 0), await publish(producer, 0)]).toEqual(['1:0', '1:1']);
  });

  it('answers a duplicate with the id -1:-1 and stores nothing', async () => {
    const test = deduplicating();
    const client = await test.connect('shared');
    const producer = open(test);
    expect([await publish(producer, 0), await publish(producer, 1)]).toEqual(['1:0', '1:1']);
    expect([await publish(producer, 0), await publish(producer, 1)]).toEqual([NOWHERE, NOWHERE]);
    expect([client.take(), test.broker.stats('t').messagesIn]).toEqual(['0 1', 2]);
  });

  it('allows gaps, and treats any sequence id up to the highest as a duplicate', async () => {
    const producer = open(deduplicating());
    expect([await publish(producer, 7), await publish(producer, 3), await publish(producer, 8)]).toEqual([
      '1:0',
      NOWHERE,
      '1:1',
    ]);
  });

  it('tracks sequence ids per producer name and topic', async () => {
    const test = deduplicating();
    await publish(open(test, 'a'), 5);
    expect(await publish(open(test, 'b'), 5)).toBe('1:1');
    const elsewhere = test.broker.producer({ topic: 'other', producerName: 'a' });
    expect(place(await elsewhere.publish(message('x'), 5))).toBe('2:0');
  });

  it('tells a reconnecting producer its last sequence id', async () => {
    const test = deduplicating();
    const first = open(test);
    expect(first.lastSequenceId).toBe(-1);
    await publish(first, 4);
    first.close();
    const second = open(test);
    expect([second.lastSequenceId, await publish(second, 4), await publish(second, 5)]).toEqual([4, NOWHERE, '1:1']);
  });

  it('drops a whole batch if its lowest sequence id is a duplicate', async () => {
    const test = deduplicating();
    const producer = open(test);
    const batch = async (sequenceId: number): Promise<string[]> =>
      (await producer.publishBatch([message('x'), message('y')], sequenceId)).map(place);
    expect(await batch(0)).toEqual(['1:0', '1:0']);
    expect(await batch(1)).toEqual([NOWHERE, NOWHERE]);
    expect(await batch(2)).toEqual(['1:1', '1:1']);
    expect(await publish(producer, 3)).toBe(NOWHERE);
  });

  it('still drops duplicates after a topic unload and a broker restart', async () => {
    const test = deduplicating();
    const producer = open(test);
    await publish(producer, 0);
    test.broker.unload(TOPIC);
    expect(await publish(producer, 0)).toBe(NOWHERE);
    test.broker.restart();
    expect([await publish(producer, 0), open(test, 'other').lastSequenceId]).toEqual([NOWHERE, -1]);
  });

  it("discards a producer's last sequence id 6 hours after the producer disconnects, never while it is connected", async () => {
    const test = deduplicating();
    const first = open(test);
    await publish(first, 4);
    await test.clock.advanceBy(hours(100));
    expect(await publish(first, 4)).toBe(NOWHERE);
    first.close();
    await test.clock.advanceBy(hours(6) - 1);
    const second = open(test);
    expect(second.lastSequenceId).toBe(4);
    second.close();
    await test.clock.advanceBy(hours(6));
    expect(open(test).lastSequenceId).toBe(-1);
  });

  it("discards a producer's last sequence id 6 hours after the producer is fenced", async () => {
    const test = deduplicating();
    await publish(open(test), 4);
    const newer = test.broker.producer({ topic: TOPIC, producerName: 'newer', accessMode: 'exclusive-with-fencing' });
    newer.close();
    expect(open(test).lastSequenceId).toBe(4);
    test.broker.producer({ topic: TOPIC, producerName: 'newer', accessMode: 'exclusive-with-fencing' }).close();
    await test.clock.advanceBy(hours(6));
    expect(open(test).lastSequenceId).toBe(-1);
  });

  it('discards the last sequence id of a producer name used with broker.publish 6 hours after its last publish', async () => {
    const test = deduplicating();
    const once = async (): Promise<string> =>
      place(await test.broker.publish('t', message('x'), { producerName: 'n', sequenceId: 4 }));
    expect(await once()).not.toBe(NOWHERE);
    await test.clock.advanceBy(hours(6) - 1);
    expect(await once()).toBe(NOWHERE);
    await test.clock.advanceBy(hours(6) - 1);
    expect(await once()).toBe(NOWHERE);
    await test.clock.advanceBy(hours(6));
    expect(await once()).not.toBe(NOWHERE);
  });

  it('never drops messages published without a producer', async () => {
    const test = deduplicating();
    await test.publish('1', '2');
    await test.batch('3', '4');
    await test.publish('5');
    expect(test.broker.stats('t').messagesIn).toBe(5);
  });
});

describe('S-44: message deduplication on a slow broker store', () => {
  function slow() {
    const appends: { resolve: () => void; reject: (error: Error) => void }[] = [];
    const store: BrokerStore = {
      append: () => new Promise((resolve, reject) => appends.push({ resolve, reject })),
      acknowledge: () => undefined,
    };
    const test = deduplicating(store);
    return { appends, producer: open(test), test };
  }

  it('rejects a duplicate with a retriable error while the original is being stored', async () => {
    const { appends, producer } = slow();
    const first = publish(producer, 0);
    await expect(publish(producer, 0)).rejects.toMatchObject({ code: 'BROKER_ERROR', retriable: true });
    appends[0]?.resolve();
    expect([await first, await publish(producer, 0)]).toEqual(['1:0', NOWHERE]);
  });

  it('reports the sequence id of a stored message that followed a rejected message', async () => {
    const { appends, producer, test } = slow();
    const publishes = Promise.allSettled([publish(producer, 0), publish(producer, 1)]);
    appends[0]?.reject(new Error('disk full'));
    appends[1]?.resolve();
    await publishes;
    producer.close();
    expect(open(test).lastSequenceId).toBe(1);
  });

  it('accepts a retry of a message that the store rejected', async () => {
    const { appends, producer, test } = slow();
    const first = publish(producer, 0);
    appends[0]?.reject(new Error('disk full'));
    await expect(first).rejects.toThrow('disk full');
    const again = publish(producer, 0);
    appends[1]?.resolve();
    await settlePromises();
    expect([await again, test.broker.stats('t').messagesIn]).toEqual(['1:1', 1]);
  });
});
