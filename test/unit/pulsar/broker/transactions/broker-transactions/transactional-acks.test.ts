// Acknowledgements in transactions through the broker: what its consumers get, and do not get, while a transaction is open and
// once it has ended (T-10 to T-20, T-41).
import { describe, expect, it } from 'vitest';
import { LoggedPendingAckStore } from '../../../../../../src/pulsar/broker/transactions/logged-pending-ack-store.js';
import { memoryPendingAckLogs } from '../memory-pending-ack-logs.js';
import type { PendingAckStoreProvider } from '../../../../../../src/pulsar/broker/transactions/pending-ack-store.js';
import type { SubscriptionType } from '../../../../../../src/core/message/subscription-spec.js';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import { TestBroker, TOPIC, type TestClient } from '../../broker-kit.js';
import { transactionKey } from '../../../../../../src/core/message/transaction-id.js';
import { memoryMetadataStore } from '../../../../../../src/stores/memory/memory-metadata-store.js';
import { A, B } from '../pending-ack-kit.js';
import { ackIn, worldWith } from './transactional-acks-kit.js';

const SHARED_TYPES: readonly SubscriptionType[] = ['shared', 'key-shared'];
const SINGLE_TYPES: readonly SubscriptionType[] = ['exclusive', 'failover'];

describe.each(SHARED_TYPES)('transactional acks on a %s subscription', (type) => {
  it('take effect on commit, and not before (T-16)', async () => {
    const { broker, end } = await worldWith();
    const client = await broker.connect(type);
    await broker.publish('a@k', 'b@k');
    await ackIn(A, client, 'a@k', 'b@k');
    expect(broker.stats().backlog).toBe(2);
    await end(A, 'COMMITTED');
    expect(broker.stats().backlog).toBe(0);
  });

  it("cause only the aborted transaction's messages to be redelivered, with a higher redelivery count (T-17)", async () => {
    const { broker, end } = await worldWith();
    const client = await broker.connect(type);
    await broker.publish('a@k', 'b@k', 'c@k');
    await ackIn(A, client, 'a@k', 'c@k');
    client.take();
    await end(A, 'ABORTED');
    expect(client.take()).toBe('a@k* c@k*');
  });

  it.each(['outside', 'inside'])(
    'leave the rest of a batch redeliverable if one message is acknowledged twice and the next %s the transaction',
    async (where) => {
      const { broker } = await worldWith();
      const client = await broker.connect(type);
      await broker.batch('a@k', 'b@k', 'c@k');
      await ackIn(A, client, 'a@k');
      await client.ack('a@k');
      await (where === 'inside' ? ackIn(A, client, 'b@k') : client.ack('b@k'));
      client.take();
      await client.nack('c@k');
      expect(client.take()).toBe('c@k*');
    },
  );

  it('report a conflict only to the caller if the receipt is slow', async () => {
    const { broker } = await worldWith();
    const client = await broker.connect(type);
    await broker.publish('a@k');
    await client.ack('a@k');
    broker.broker.inject({ slowAcknowledge: { ms: 300 } });
    const failure = ackIn(A, client, 'a@k').catch((error: unknown) => error);
    // An unhandled rejection during this wait fails the run.
    await settlePromises();
    await broker.clock.advanceBy(300);
    expect(await failure).toMatchObject({ code: 'TRANSACTION_CONFLICT' });
  });

  it('withhold a message from other consumers after a disconnect, until the abort (T-15)', async () => {
    const { broker, end } = await worldWith();
    const first = await broker.connect(type, 'c1');
    await broker.publish('a@k', 'b@k');
    await ackIn(A, first, 'a@k');
    const second = await broker.connect(type, 'c2');
    await first.close();
    expect(second.take()).toBe('b@k');
    await end(A, 'ABORTED');
    expect(second.take()).toBe('a@k*');
  });

  it('withhold a message from a consumer that connects to an idle subscription (T-15)', async () => {
    const { broker, end } = await worldWith();
    const first = await broker.connect(type, 'c1');
    await broker.publish('a@k', 'b@k');
    await ackIn(A, first, 'a@k');
    await first.close();
    const second = await broker.connect(type, 'c2');
    expect(second.take()).toBe('b@k');
    await end(A, 'ABORTED');
    expect(second.take()).toBe('a@k*');
  });

  it('do not cause a duplicate delivery if the transaction aborts before a new consumer has permits (T-15)', async () => {
    const { broker, end } = await worldWith();
    const first = await broker.connect(type, 'c1');
    await broker.publish('a@k', 'b@k');
    await ackIn(A, first, 'a@k');
    await first.close();
    const second = await broker.connect(type, 'c2', { permits: 0 });
    await end(A, 'ABORTED');
    await second.flow(10);
    expect(second.take()).toBe('a@k b@k');
  });

  it('make a redelivery request for the pending message a no-op (T-15)', async () => {
    const { broker } = await worldWith();
    const client = await broker.connect(type);
    await broker.publish('a@k');
    await ackIn(A, client, 'a@k');
    client.take();
    await client.nack('a@k');
    expect(client.take()).toBe('');
  });

  it('lower the unacknowledged count immediately, so more messages are delivered (T-19)', async () => {
    const { broker } = await worldWith({ maxUnackedPerConsumer: 1 });
    const client = await broker.connect(type, 'c1');
    await broker.publish('a@k', 'b@k');
    expect(client.take()).toBe('a@k');
    await ackIn(A, client, 'a@k');
    expect(client.take()).toBe('b@k');
  });

  it('cannot be cumulative (T-19)', async () => {
    const { broker } = await worldWith();
    const client = await broker.connect(type);
    await broker.publish('a@k');
    const refused = client.handle.acknowledgeCumulativeIn(A, client.id('a@k'));
    await expect(refused).rejects.toMatchObject({ code: 'NOT_SUPPORTED' });
  });
});

it('a key blocked by an ordered nack is released by the commit, not by the transactional ack (K-28)', async () => {
  const { broker, end } = await worldWith();
  const client = await broker.connect('key-shared', 'c1', { permits: 2 });
  await broker.publish('a@k', 'b@k', 'c@k');
  await client.fail(['a@k'], ['b@k']);
  await client.flow(10);
  client.take();
  await ackIn(A, client, 'a@k');
  expect(client.take()).toBe('');
  await end(A, 'COMMITTED');
  expect(client.take()).toBe('b@k c@k');
});

describe.each(SINGLE_TYPES)('with transactional acks on the subscription type %s', (type) => {
  const connect = async (broker: TestBroker, name = 'c1'): Promise<TestClient> => {
    const client = await broker.connect(type, name);
    await broker.clock.advanceBy(1_000);
    return client;
  };

  it('an abort redelivers every unacknowledged message (T-17)', async () => {
    const { broker, end } = await worldWith();
    const client = await connect(broker);
    await broker.publish('a', 'b');
    await ackIn(A, client, 'a');
    client.take();
    await end(A, 'ABORTED');
    expect(client.take()).toBe('a b');
  });

  it('redeliverAll skips a message with a pending ack (T-15)', async () => {
    const { broker } = await worldWith();
    const client = await connect(broker);
    await broker.publish('a', 'b');
    await ackIn(A, client, 'a');
    client.take();
    client.handle.redeliverAll();
    await settlePromises();
    expect(client.take()).toBe('b');
  });

  it('a consumer that connected during the transaction gets the message after an abort (T-17)', async () => {
    const { broker, end } = await worldWith();
    const first = await connect(broker);
    await broker.publish('a', 'b');
    await ackIn(A, first, 'a');
    await first.close();
    const second = await connect(broker, 'c2');
    expect(second.take()).toBe('b');
    await end(A, 'ABORTED');
    expect(second.take()).toBe('a b');
  });

  it('a cumulative ack takes effect on commit, and an abort redelivers nothing (T-16, T-17)', async () => {
    const { broker, end } = await worldWith();
    const client = await connect(broker);
    await broker.publish('a', 'b', 'c');
    await client.handle.acknowledgeCumulativeIn(A, client.id('b'));
    const late = client.handle.acknowledgeCumulativeIn(B, client.id('c'));
    await expect(late).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT' });
    client.take();
    await end(A, 'ABORTED');
    expect(client.take()).toBe('');
    await client.handle.acknowledgeCumulativeIn(B, client.id('b'));
    expect(broker.stats().backlog).toBe(3);
    await end(B, 'COMMITTED');
    expect(broker.stats().backlog).toBe(1);
  });
});

it('a plain ack takes effect even if a transaction that acknowledged the message aborts (T-14)', async () => {
  const { broker, end } = await worldWith();
  const client = await broker.connect('shared');
  await broker.publish('a', 'b');
  await ackIn(A, client, 'a', 'b');
  await client.ack('a');
  client.take();
  await end(A, 'ABORTED');
  expect(client.take()).toBe('b*');
});

it('a transactional ack of a trimmed message is a conflict (T-10)', async () => {
  const { broker } = await worldWith();
  const client = await broker.connect('shared');
  await broker.publish('a');
  const gone = { ...client.id('a'), ledgerId: 987, entryId: 6 };
  const message = `[${TOPIC}][s] Transaction:(1,1) try to ack message:987:6 already acked before.`;
  const refused = client.handle.acknowledgeIn(A, [client.id('a'), gone]);
  await expect(refused).rejects.toMatchObject({ code: 'TRANSACTION_CONFLICT', message });
  await ackIn(B, client, 'a');
});

it('a broker without transactions rejects a transactional ack (T-19)', async () => {
  const broker = new TestBroker();
  const client = await broker.connect('shared');
  await broker.publish('a');
  const refused = client.handle.acknowledgeIn(A, [client.id('a')]);
  const message = "Server don't support transaction ack!";
  await expect(refused).rejects.toMatchObject({ code: 'NOT_ALLOWED', message });
});

it('a restarted broker restores pending acks, and redelivers the message of a transaction that aborted meanwhile (T-41)', async () => {
  const { broker, segment } = await worldWith();
  const before = await broker.connect('shared', 'c1');
  await broker.publish('a', 'b', 'c');
  await ackIn(A, before, 'a');
  await ackIn(B, before, 'b');
  broker.broker.restart();
  await segment.end(A, 'ABORTED');
  const after = await broker.connect('shared', 'c2');
  expect(after.take()).toBe('a c');
  await segment.end(B, 'COMMITTED');
  await settlePromises();
  expect(broker.stats().backlog).toBe(2);
});

it('after a broker restart, an abort redelivers a message in the pending ack log and a commit acks it (T-43)', async () => {
  const broker = new TestBroker({ transactions: { store: memoryMetadataStore() } });
  const { transactions } = broker.broker;
  const aborted = await transactions!.begin({ timeoutMs: 1_000 });
  const committed = await transactions!.begin({ timeoutMs: 1_000 });
  const before = await broker.connect('shared', 'c1');
  await broker.publish('a', 'b', 'c');
  await ackIn(transactionKey(aborted), before, 'a');
  await ackIn(transactionKey(committed), before, 'b');
  broker.broker.restart();
  const after = await broker.connect('shared', 'c2');
  expect(after.take()).toBe('c');
  await transactions!.end(aborted, 'abort');
  await transactions!.end(committed, 'commit');
  await settlePromises();
  expect(after.take()).toBe('a*');
  expect(broker.stats().backlog).toBe(2);
});

it('a subscription delivers nothing until its pending acks are recovered (T-20)', async () => {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => (open = resolve));
  const logs = memoryPendingAckLogs();
  const owner = { topic: TOPIC, subscription: 's' };
  const pendingAcks: PendingAckStoreProvider = {
    open: async () => {
      await opened;
      return new LoggedPendingAckStore(await logs.open(owner));
    },
  };
  const broker = new TestBroker({ pendingAcks });
  const client = await broker.connect('shared');
  await broker.publish('a', 'b');
  expect(client.take()).toBe('');
  open();
  await settlePromises();
  expect(client.take()).toBe('a b');
});

it('a failed pending ack recovery disconnects consumers, and the next consumer retries it (T-20)', async () => {
  let fails = true;
  const logs = memoryPendingAckLogs();
  const pendingAcks: PendingAckStoreProvider = {
    open: async (owner) => {
      if (fails) throw new Error('unreadable');
      return new LoggedPendingAckStore(await logs.open(owner));
    },
  };
  const broker = new TestBroker({ pendingAcks });
  const first = await broker.connect('shared', 'c1');
  expect(first.disconnects).toBe(1);
  await broker.publish('a');
  fails = false;
  const second = await broker.connect('shared', 'c2');
  expect([first.take(), second.take()]).toEqual(['', 'a']);
});

it.each(['deleteSubscription', 'deleteTopic'] as const)('%s deletes the pending ack records', async (call) => {
  const { broker, segment } = await worldWith();
  const client = await broker.connect('shared');
  await broker.publish('a');
  await ackIn(A, client, 'a');
  expect(await segment.records.opsOf(A)).toHaveLength(1);
  if (call === 'deleteTopic') broker.broker.deleteTopic(TOPIC, { force: true });
  else broker.broker.deleteSubscription(TOPIC, 's', { force: true });
  await settlePromises();
  expect(await segment.records.opsOf(A)).toEqual([]);
});
