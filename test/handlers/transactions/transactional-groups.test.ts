// Grouped transactions on the embedded broker's real transactions, with faults that target single messages.
import { Handler, Subscribe } from 'pulsework/decorators';
import { beforeEach, describe, expect, it } from 'vitest';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import {
  TransportError,
  defineHandler,
  explain,
  fixedBackoff,
  poison,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type ErrorCode,
  type HandlerOptions,
  type MessageId,
  type Outcome,
  type Runtime,
  type Transport,
} from '../../../src/index.js';
import { PartialConflictError } from '../../../src/core/client/partial-conflict.js';
import type { Transaction } from '../../../src/ports/transaction.js';
import type { PublisherRequest } from '../../../src/ports/transport.js';
import { testRuntime } from '../../../src/testing.js';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

class TransactionalWorld extends World {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

/** Runs before a call, and fails or delays it by rejecting or staying pending. */
interface Faults {
  publish?: (value: unknown, topic: string) => Promise<void> | undefined;
  acknowledge?: (ids: readonly MessageId[], send: (ids: MessageId[]) => Promise<void>) => Promise<void> | undefined;
  commit?: (transaction: Transaction) => Promise<void> | undefined;
}

const jobs = topic<number>('jobs');
const out = topic('out');
const GROUPED = { name: 'h', source: jobs, subscription: 's', transactional: true };
const BAD = 3;

let world: World;
let faults: Faults;
let runs: string[];
/** The number of inputs in each committed transaction. */
let groupSizes: number[];
let producers: Map<string, PublisherRequest | undefined>;
beforeEach(() => {
  world = new TransactionalWorld();
  faults = {};
  runs = [];
  groupSizes = [];
  producers = new Map();
});

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
const allBut = (bad: number, count: number): number[] => range(count).filter((n) => n !== bad);
const echo = ({ payload, key }: Delivery<number>): Outcome => success(out.message(payload, { key }));
const fail = (code: ErrorCode, retriable: boolean, sent = true): Promise<never> =>
  Promise.reject(new TransportError(code, `${code} on purpose`, { retriable, sent }));
const delay = (ms: number): Promise<void> => new Promise((resolve) => world.clock.setTimer(ms, resolve));
const outputs = async (name = 'out'): Promise<number[]> => (await world.read(name)).map(payloadOf) as number[];
const sortedOutputs = async (): Promise<number[]> => (await outputs()).toSorted((a, b) => a - b);
const firstAttempts = (values: readonly number[]): string[] => values.map((n) => `${n}/1`);

function faultyTransport(): Transport {
  const inner = embedded({ broker: world.broker });
  const inputs = new Map<Transaction | undefined, number>();
  return transportWith(inner, {
    newTransaction: async (options) => {
      const transaction = await inner.newTransaction(options);
      const commit = transaction.commit.bind(transaction);
      transaction.commit = async () => {
        await faults.commit?.(transaction);
        await commit();
        groupSizes.push(inputs.get(transaction) ?? 0);
      };
      return transaction;
    },
    publisher: async (name, request) => {
      producers.set(name.replace(/.*\//, ''), request);
      const publisher = await inner.publisher(name, request);
      const publish = publisher.publish.bind(publisher);
      publisher.publish = async (message, sequenceId, where) => {
        if (where !== undefined) {
          await faults.publish?.(JSON.parse(Buffer.from(message.payload ?? []).toString()), name);
        }
        return publish(message, sequenceId, where);
      };
      return publisher;
    },
    subscribe: async (spec) => {
      const subscription = await inner.subscribe(spec);
      return overrideSubscription(subscription, {
        acknowledge: async (ids, where) => {
          if (where !== undefined) await faults.acknowledge?.(ids, (some) => subscription.acknowledge(some, where));
          await subscription.acknowledge(ids, where);
          inputs.set(where?.transaction, (inputs.get(where?.transaction) ?? 0) + ids.length);
        },
      });
    },
  });
}

async function publish(count: number, keys = count): Promise<void> {
  for (const n of range(count)) await world.publish('jobs', n, { key: `key-${n % keys}` });
}

async function start(handle = echo, options: HandlerOptions = {}): Promise<Runtime> {
  const handler = defineHandler({
    ...{ ...GROUPED, redelivery: { maxDeliveries: 2, backoff: fixedBackoff(20) }, ...options },
    handle: (delivery) => {
      runs.push(`${delivery.payload}/${delivery.attempt}`);
      return handle(delivery);
    },
  });
  const runtime = await world.start({ handlers: [handler], transport: faultyTransport() });
  await world.clock.advanceBy(0);
  return runtime;
}

describe('a transaction shared by several input messages', () => {
  it('commits ten messages that finish at the same time with one begin and one commit', async () => {
    await publish(10);
    await start();
    expect([groupSizes, await outputs(), world.backlog('jobs', 's')]).toEqual([[10], range(10), 0]);
    expect(world.telemetry.runs.flatMap((run) => run.transactionCalls)).toEqual(['begin', 'commit']);
  });

  it('commits a single finished message at once, without waiting for more messages', async () => {
    await start();
    await world.publish('jobs', 1);
    await world.clock.advanceBy(0);
    expect(groupSizes).toEqual([1]);
  });

  it('contains more input messages than `concurrency` under load, but at most 250 outgoing messages', async () => {
    faults.commit = () => delay(10);
    await publish(1_500);
    await start(({ payload }) => success(out.message(payload), out.message(payload)));
    await world.clock.advanceBy(seconds(1));
    expect([Math.max(...groupSizes), world.backlog('jobs', 's')]).toEqual([125, 0]);
  });

  it('contains at most 1 MiB of outgoing messages, unless one handler call alone returns more', async () => {
    await publish(5);
    await start(({ payload }) => success(out.message('x'.repeat(payload === 4 ? 2_000_000 : 400_000))));
    expect(groupSizes).toEqual([2, 2, 1]);
  });

  it('contains at most `concurrency` input messages while commits are slow', async () => {
    faults.commit = () => delay(seconds(2));
    await publish(100);
    await start();
    await world.clock.advanceBy(seconds(20));
    expect([Math.max(...groupSizes), await sortedOutputs()]).toEqual([16, range(100)]);
  });

  it('shrinks again when commits become slow', async () => {
    faults.commit = () => delay(groupSizes.length < 12 ? 10 : seconds(2));
    await publish(4_000);
    await start();
    await world.clock.advanceBy(seconds(30));

    expect(Math.max(...groupSizes)).toBeGreaterThan(100);
    expect(world.backlog('jobs', 's')).toBeGreaterThan(0);
    expect(Math.max(...groupSizes.slice(-3))).toBeLessThanOrEqual(16);
  });

  it.each([true, { group: true }])('batches only the topics that ask for it, with %j', async (transactional) => {
    const batched = topic('batched', { producer: { batching: true } });
    await publish(10);
    await start(() => success(out.message(0), batched.message(0)), { transactional });
    expect(groupSizes).toEqual([10]);
    expect(producers.get('out')?.batching).toBeUndefined();
    expect(producers.get('batched')?.batching).toBe(true);
  });

  it('does not batch the outputs of a batch handler', async () => {
    await publish(10);
    const handler = defineHandler({
      ...GROUPED,
      transactional: { group: true },
      batch: { maxMessages: 10 },
      handle: (all) => outcomeOfEach(all, echo),
    });
    await world.start({ handlers: [handler], transport: faultyTransport() });
    await world.clock.advanceBy(0);
    expect(groupSizes).toEqual([10]);
    expect(producers.get('out')?.batching).toBeUndefined();
  });

  it.each<HandlerOptions>([{ transactional: { group: false } }, { concurrency: 1 }])(
    'is not used with %j',
    async (options) => {
      await publish(4);
      await start(echo, options);
      expect(groupSizes).toEqual([1, 1, 1, 1]);
    },
  );

  it('does not make a later message wait for its slow commit', async () => {
    faults.commit = () => delay(500);
    await start();
    await world.publish('jobs', 1);
    await world.clock.advanceBy(100);
    await world.publish('jobs', 2);
    await world.clock.advanceBy(500);
    expect(groupSizes).toEqual([1, 1]);
  });

  it('uses no attempt on a broker that stores too few entries for a full group within the timeout', async () => {
    let lastWrite = Promise.resolve();
    let writeMs = 0;
    faults.publish = () => (lastWrite = lastWrite.then(() => delay(writeMs)));
    faults.commit = () => {
      // The groups have reached their full size by then.
      if (groupSizes.length >= 12) writeMs = 50;
      return delay(10);
    };
    await publish(3_000);
    await start();
    await world.clock.advanceBy(seconds(900));

    expect(Math.max(...groupSizes)).toBeGreaterThan(100);
    expect(await sortedOutputs()).toEqual(range(3_000));
    expect(new Set(runs)).toEqual(new Set(firstAttempts(range(3_000))));
  });

  it('commits all messages of one batch handler call together', async () => {
    await publish(40);
    const handler = defineHandler({
      ...GROUPED,
      batch: { maxMessages: 40 },
      handle: (all) => outcomeOfEach(all, echo),
    });
    await world.start({ handlers: [handler], transport: faultyTransport() });
    await world.clock.advanceBy(0);
    expect([groupSizes, await outputs()]).toEqual([[40], range(40)]);
  });

  it('keeps the output of a batch in order with "concurrency: 1", although its outcomes use different topics', async () => {
    const audited = success(out.message(1), topic('audit').message(1));
    const handler = defineHandler({
      ...GROUPED,
      concurrency: 1,
      batch: { maxMessages: 3 },
      handle: (deliveries) =>
        outcomeOfEach(deliveries, (delivery) => (delivery.payload === 1 ? audited : echo(delivery))),
    });
    world.broker.createSubscription('out', 'retention');
    await world.start({ handlers: [handler] });
    for (const n of range(3)) await world.publish('jobs', n);
    await world.clock.advanceBy(seconds(1));

    expect(await outputs()).toEqual(range(3));
  });

  it('excludes dead-lettered messages, and includes messages consumed from the retry topic', async () => {
    await publish(6);
    await start(
      (delivery) => {
        if (delivery.payload === BAD) return poison('bad');
        return delivery.payload < 2 && delivery.attempt === 1 ? retryAfter(seconds(900)) : echo(delivery);
      },
      { retryTopic: true },
    );
    await world.clock.advanceBy(seconds(1_000));
    expect([groupSizes, await sortedOutputs()]).toEqual([[3, 2], allBut(BAD, 6)]);
    expect([await outputs('jobs-s-DLQ'), world.backlog('jobs-s-RETRY', 's')]).toEqual([[BAD], 0]);
  });

  it('with a pending commit is committed before a graceful shutdown ends', async () => {
    faults.commit = () => delay(500);
    await publish(10);
    await world.drain(await start());
    expect([await outputs(), world.backlog('jobs', 's')]).toEqual([range(10), 0]);
  });

  it('publishes the outputs of a decorated handler class in the test kit, and explain() mentions the grouping', async () => {
    @Handler({ subscription: 's' })
    class Echo {
      @Subscribe(jobs, { transactional: true })
      echo(delivery: Delivery<number>): Outcome {
        return echo(delivery);
      }
    }
    await using kit = await testRuntime([Echo]);
    await Promise.all(range(5).map((n) => kit.publish(jobs, n)));
    await kit.advanceBy(1);
    expect(kit.published(out).map(({ payload }) => payload)).toEqual(range(5));
    const [explained] = explain([Echo]).handlers;
    expect(explained?.groupsTransactions).toBe(true);
    expect(explained?.text).toContain('shared with other messages that are ready');
    expect(explained?.text).toContain('every message of its group is retried');
  });
});

describe('the healthy messages in a transaction shared by several input messages', () => {
  it('commit at once, without running again, when the broker rejects the output of one message in the transaction', async () => {
    faults.publish = (value) => (value === BAD ? fail('MESSAGE_TOO_LARGE', false) : undefined);
    await publish(10);
    await start();
    expect([await sortedOutputs(), runs.filter((run) => !run.startsWith(`${BAD}/`))]).toEqual([
      allBut(BAD, 10),
      firstAttempts(allBut(BAD, 10)),
    ]);
    await world.clock.advanceBy(seconds(10));
    expect([await outputs('jobs-s-DLQ'), world.backlog('jobs', 's')]).toEqual([[BAD], 0]);
  });

  it('are committed even if the broker rejects every fifth outgoing message', async () => {
    faults.publish = (value) => ((value as number) % 5 === 0 ? fail('MESSAGE_TOO_LARGE', false) : delay(1));
    await publish(300);
    await start();
    await world.clock.advanceBy(seconds(1));
    expect(await sortedOutputs()).toEqual(range(300).filter((n) => n % 5 !== 0));
    expect(await outputs('jobs-s-DLQ')).toHaveLength(60);
  });

  it("commit after the transaction timeout, without a second run, when one message's publish hangs", async () => {
    faults.publish = (value) => (value === BAD ? new Promise(() => undefined) : undefined);
    await publish(10);
    await start();
    await world.clock.advanceBy(seconds(11));
    expect([await sortedOutputs(), runs]).toEqual([allBut(BAD, 10), firstAttempts(range(10))]);
    delete faults.publish;
    await world.clock.advanceBy(seconds(60));
    expect([await sortedOutputs(), runs]).toEqual([range(10), firstAttempts(range(10))]);
  });

  it('do not wait for an output topic that they do not use', async () => {
    faults.publish = (_, name) => (name.endsWith('/down') ? new Promise(() => undefined) : undefined);
    await publish(10);
    await start((delivery) => (delivery.payload === BAD ? success(topic('down').message(0)) : echo(delivery)));
    expect(groupSizes).toEqual([9]);
  });

  it('commit at once, without a second run, when another open transaction has already acknowledged one input message', async () => {
    const other = embedded({ broker: world.broker });
    const holder = await other.newTransaction({ timeoutMs: seconds(600) });
    faults.acknowledge = async (ids) => {
      delete faults.acknowledge;
      const spec = { topics: [ids[0]!.topic], subscription: 's', type: 'shared', consumerName: 'other' } as const;
      const subscription = await other.subscribe({ ...spec, initialPosition: 'earliest', prefetch: 0 });
      await subscription.acknowledge([ids[BAD]!], { transaction: holder });
    };
    await publish(16);
    await start();
    expect([await sortedOutputs(), runs]).toEqual([allBut(BAD, 16), firstAttempts(range(16))]);
    await holder.commit();
    await world.clock.advanceBy(seconds(60));
    expect([await sortedOutputs(), world.backlog('jobs', 's')]).toEqual([allBut(BAD, 16), 0]);
  });

  /** Accepts the first acknowledgement, except for one input that a committed transaction has taken. */
  function rejectOneEntry(beforeConflict: () => Promise<unknown> = async () => undefined): void {
    faults.acknowledge = async (ids, send) => {
      delete faults.acknowledge;
      await send(ids.toSpliced(BAD, 1));
      await beforeConflict();
      throw new PartialConflictError(new Error('taken'), [ids[BAD]!]);
    };
  }

  it.each<HandlerOptions>([{ type: 'shared' }, { type: 'key-shared', ordering: 'none' }])(
    'commit after their redelivery, without a second run, when the broker rejects only one input: %j',
    async (options) => {
      rejectOneEntry();
      await publish(16);
      await start(echo, options);
      await world.clock.advanceBy(100);
      expect([await sortedOutputs(), runs]).toEqual([allBut(BAD, 16), firstAttempts(range(16))]);
    },
  );

  it('cause no further conflict if the abort redelivers them to another worker', async () => {
    rejectOneEntry(() => start());
    await publish(16);
    await start();
    await world.clock.advanceBy(100);
    expect(await sortedOutputs()).toEqual(allBut(BAD, 16));
    expect(runs.length).toBeGreaterThan(16);
    const conflicts = world.log.filter(({ fields }) => String(fields['error']).includes('try to ack'));
    expect(conflicts).toEqual([]);
  });

  it.each([
    ['is rejected', () => fail('BROKER_ERROR', false)],
    ['gets no response', () => fail('CONNECTION_LOST', true)],
    ['cannot be sent', () => fail('CONNECTION_LOST', true, false)],
  ])('commit without using an attempt when the acknowledgement of one input always %s', async (_, failure) => {
    faults.acknowledge = (ids) => (ids.some(({ entryId }) => entryId === BAD) ? delay(100).then(failure) : undefined);
    await publish(16);
    await start();
    await world.clock.advanceBy(seconds(10));
    expect([await sortedOutputs(), new Set(runs)]).toEqual([allBut(BAD, 16), new Set(firstAttempts(range(16)))]);
  });
});

it.each([true, { group: false }])(
  "with transactional %j, a message whose transaction aborted reruns before its partition's next message, however the redelivery is timed",
  async (transactional) => {
    await start(echo, { type: 'failover', ordering: 'partition', transactional });
    // Each round reports the abort one microtask later, so that the redelivery meets every step of the settlement.
    for (const round of range(60)) {
      faults.commit = async (transaction) => {
        delete faults.commit;
        void transaction.abort();
        for (let tick = 0; tick < round; tick++) await Promise.resolve();
        return fail('TRANSACTION_ABORTED', false);
      };
      for (const n of [2 * round, 2 * round + 1]) await world.publish('jobs', n, { key: 'a' });
      await world.clock.advanceBy(seconds(1));
      expect(world.backlog('jobs', 's')).toBe(0);
    }
    expect(await outputs()).toEqual(range(120));
  },
);

describe.each<readonly [string, HandlerOptions]>([
  ['Key_Shared', { type: 'key-shared', ordering: 'none' }],
  ['Failover', { type: 'failover', concurrency: 16 }],
])('two workers with multi-message transactions on %s', (_, options) => {
  it('commit each result once through failed publishes, acknowledgements and commits', async () => {
    let calls = 0;
    faults.publish = () => (++calls % 41 === 0 ? fail('CONNECTION_LOST', true) : delay(1));
    faults.acknowledge = () => (++calls % 7 === 0 ? fail('CONNECTION_LOST', true, calls % 2 === 0) : undefined);
    faults.commit = (transaction) => {
      if (++calls % 5 === 0) return transaction.abort();
      return calls % 5 === 1 ? fail('CONNECTION_LOST', true) : undefined;
    };
    await start(echo, options);
    await start(echo, options);
    await publish(200, 20);
    await world.clock.advanceBy(seconds(600));
    expect([await sortedOutputs(), world.backlog('jobs', 's')]).toEqual([range(200), 0]);
    expect(new Set(runs)).toEqual(new Set(firstAttempts(range(200))));
    expect(Math.max(...groupSizes)).toBeGreaterThan(1);
  });
});

it('a commit that is tried again does not let more runs start than `concurrency`', async () => {
  let first: Transaction | undefined;
  faults.commit = (transaction) => {
    if (first !== undefined) return transaction === first ? delay(seconds(3)) : undefined;
    first = transaction;
    return fail('CALL_TIMED_OUT', true);
  };
  let running = 0;
  let peak = 0;
  const handle = async (delivery: Delivery<number>): Promise<Outcome> => {
    peak = Math.max(peak, ++running);
    await delay(200);
    running--;
    return echo(delivery);
  };
  await publish(50);
  await world.start({
    handlers: [defineHandler({ ...GROUPED, concurrency: 2, handle })],
    transport: faultyTransport(),
  });
  await world.clock.advanceBy(seconds(20));

  expect([peak, world.backlog('jobs', 's')]).toEqual([2, 0]);
});
