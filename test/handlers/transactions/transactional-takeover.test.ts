// A transactional partition moves while a transaction is open. The other side acknowledges individually, as 1.1.0 does.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import { defineHandler, minutes, seconds, success, topic } from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

class TransactionalWorld extends World {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

const out = topic('out');
let world: World;
beforeEach(() => void (world = new TransactionalWorld()));
afterEach(() => world.end());

function startWorker(transport = embedded({ broker: world.broker })) {
  const handler = defineHandler({
    name: 'h',
    source: [topic('in'), topic('other')],
    subscription: 's',
    type: 'failover',
    ordering: 'partition',
    transactional: true,
    consumer: { priorityLevel: 1 },
    handle: ({ payload }) => success(out.message(payload)),
  });
  return world.start({ handlers: [handler], transport });
}

async function finished<T>(work: Promise<T>): Promise<T> {
  await world.clock.advanceBy(seconds(2));
  return work;
}

/** Becomes the active consumer, and acknowledges the first message that it gets in a transaction. */
async function acknowledgeFirst(timeoutMs: number, onceActive?: () => Promise<void>) {
  const transport = embedded({ broker: world.broker });
  const subscription = await transport.subscribe({
    topics: ['persistent://public/default/in'],
    subscription: 's',
    type: 'failover',
    initialPosition: 'earliest',
    prefetch: 10,
    consumerName: 'other',
    transactionalAcks: true,
  });
  if (onceActive !== undefined) await world.clock.advanceBy(seconds(2)).then(onceActive);
  const message = (await finished(subscription.receive(new AbortController().signal)))!;
  const transaction = await finished(transport.newTransaction({ timeoutMs }));
  await finished(subscription.acknowledge([message.id], { transaction }));
  await finished(subscription.close());
  return { payload: payloadOf(message), transaction };
}

async function publishInputs(): Promise<void> {
  for (const value of [0, 1, 2]) await world.publish('in', value);
}

async function outputAfter(ms: number): Promise<unknown[]> {
  await world.clock.advanceBy(ms);
  return (await world.read('out')).map(payloadOf);
}

it('the next consumer cannot commit an input that this worker is about to commit', async () => {
  const transport = embedded({ broker: world.broker });
  const begin = transport.newTransaction.bind(transport);
  transport.newTransaction = async (options) => {
    const transaction = await begin(options);
    const commit = transaction.commit.bind(transaction);
    transaction.commit = () => sleep(world.clock, seconds(9)).then(commit);
    return transaction;
  };
  await startWorker(transport);
  await publishInputs();
  await world.clock.advanceBy(seconds(2));

  expect((await acknowledgeFirst(minutes(1))).payload).toBe(1);
});

it.for([
  ['commits', 'commit', [1, 2]],
  ['aborts', 'abort', [0, 1, 2]],
] as const)('a partition continues in order when the earlier transaction %s', async ([, end, expected]) => {
  await publishInputs();
  const { transaction } = await acknowledgeFirst(minutes(1));
  await startWorker();
  await world.publish('other', 'unrelated');
  expect(await outputAfter(seconds(5))).toEqual(['unrelated']);
  await finished(transaction[end]());

  expect(await outputAfter(seconds(1))).toEqual(['unrelated', ...expected]);
});

it('a partition continues in order when the transaction of a crashed worker times out', async () => {
  await publishInputs();
  await acknowledgeFirst(seconds(14));
  await startWorker();

  expect(await outputAfter(seconds(20))).toEqual([0, 1, 2]);
});

it('the wait for a withheld input has a limit, and the input is not lost', async () => {
  await publishInputs();
  await acknowledgeFirst(minutes(1));
  await startWorker();

  expect(await outputAfter(minutes(2))).toEqual([1, 2, 0]);
});

it('a worker that gets its partition back on the same connection holds it again', async () => {
  await startWorker();
  await world.publish('in', 'first');
  expect(await outputAfter(seconds(2))).toEqual(['first']);
  await acknowledgeFirst(seconds(10), publishInputs);

  expect(await outputAfter(seconds(20))).toEqual(['first', 0, 1, 2]);
});

it('a producer batch continues in order when the crashed worker held its first message', async () => {
  await world.publishBatch('in', [0, 1, 2]);
  await acknowledgeFirst(seconds(14));
  await startWorker();

  expect(await outputAfter(seconds(20))).toEqual([0, 1, 2]);
});

it('a producer batch whose first message is committed continues after the timeout, without a warning', async () => {
  await world.publishBatch('in', [0, 1, 2]);
  await finished((await acknowledgeFirst(seconds(14))).transaction.commit());
  await startWorker();

  expect(await outputAfter(seconds(25))).toEqual([1, 2]);
  expect(world.log.filter(({ message }) => message.includes('continuing without it'))).toEqual([]);
});
