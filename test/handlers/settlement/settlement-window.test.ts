// Finished deliveries wait for their broker receipts in a bounded window, without a concurrency slot.
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  TransportError,
  defineHandler,
  minutes,
  retry,
  seconds,
  success,
  topic,
  type Clock,
  type HandlerOptions,
  type MessageId,
  type Outcome,
  type Runtime,
  type RuntimeOptions,
  type Transport,
} from 'pulsework';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { World } from '../../support/fixtures/runtime-world.js';

const RECEIPT_MS = 10;
const orders = topic<number>('orders');
const refunds = topic<number>('refunds');
const receipts = topic<number | string>('receipts');
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const done = (): Outcome => success();
const forward = (value: number): Outcome => success(receipts.message(value));
const lost = (): Error => new TransportError('CONNECTION_LOST', 'lost', { retriable: true });

/** A worker whose acknowledgements and publishes take `RECEIPT_MS`. */
class Worker {
  readonly world = new World();
  readonly clock = this.world.clock;
  readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
  readonly runs: number[] = [];
  readonly ackCalls: (readonly MessageId[])[] = [];
  readonly stored: unknown[] = [];
  publishing = 0;
  mostPublishing = 0;
  failsAck: (ids: readonly MessageId[]) => boolean = () => false;
  failsPublish: (value: unknown) => boolean = () => false;
  runtime!: Runtime;

  /** Each payload has 10 bytes. */
  async send(count: number, keys = count, name = 'orders'): Promise<this> {
    for (const n of range(count)) {
      await this.broker.publish(name, { payload: Buffer.from(`${n}`.padEnd(10)), key: `k${n % keys}`, properties: {} });
    }
    return this;
  }

  async start(
    handle: (value: number) => Outcome | Promise<Outcome>,
    options: HandlerOptions = {},
    more: Partial<RuntimeOptions> = {},
  ): Promise<void> {
    onTestFinished(() => this.world.end());
    const handler = defineHandler({
      name: 'h',
      source: [orders, refunds],
      subscription: 's',
      ...options,
      handle: ({ payload }) => {
        this.runs.push(payload);
        return handle(payload);
      },
    });
    this.runtime = await this.world.start({ transport: this.#transport(), handlers: [handler], ...more });
    await this.clock.advanceBy(0);
  }

  backlog(name = 'orders'): number | undefined {
    return this.broker.stats(name).subscriptions.get('s')?.backlog;
  }

  get health() {
    return this.runtime.health()[0];
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimer(ms, resolve));
  }

  #transport(): Transport {
    const inner = embedded({ broker: this.broker });
    return transportWith(inner, {
      newTransaction: (options) => inner.newTransaction(options),
      subscribe: async (spec) => {
        const subscription = await inner.subscribe(spec);
        return overrideSubscription(subscription, {
          acknowledge: async (ids, where) => {
            this.ackCalls.push(ids);
            await this.wait(RECEIPT_MS);
            if (this.failsAck(ids)) throw lost();
            await subscription.acknowledge(ids, where);
          },
        });
      },
      publisher: async (name, request) => {
        const publisher = await inner.publisher(name, request);
        return {
          topic: name,
          nextSequenceId: () => publisher.nextSequenceId(),
          close: () => publisher.close(),
          publish: async (message, sequenceId, where) => {
            const value: unknown = JSON.parse(Buffer.from(message.payload ?? []).toString());
            this.mostPublishing = Math.max(this.mostPublishing, ++this.publishing);
            await this.wait(RECEIPT_MS);
            this.publishing--;
            if (this.failsPublish(value)) throw lost();
            this.stored.push(value);
            return publisher.publish(message, sequenceId, where);
          },
        };
      },
    });
  }
}

describe('the maxPendingSettlements limit on handled messages awaiting broker confirmation', () => {
  it.each<[HandlerOptions, number]>([
    [{}, 1_016],
    [{ type: 'exclusive' }, 1_001],
    [{ concurrency: 2, maxPendingSettlements: 5 }, 7],
    [{ concurrency: 2, maxPendingSettlements: 0 }, 2],
    [{ concurrency: 1, maxPendingSettlementBytes: 45 }, 5],
  ])('with %j lets %i handler runs finish before the first acknowledgement receipt', async (options, expected) => {
    const worker = await new Worker().send(expected + 20);
    await worker.start(done, options);
    expect(worker.runs).toEqual(range(expected));
    await worker.clock.advanceBy(seconds(1));
    expect([worker.runs, worker.backlog()]).toEqual([range(expected + 20), 0]);
  });

  it('does not raise the number of running handlers', async () => {
    const worker = await new Worker().send(30);
    const slow = (): Promise<Outcome> => worker.wait(1).then(done);
    await worker.start(slow, { concurrency: 3 });
    await worker.clock.advanceBy(4);
    expect(worker.runs).toHaveLength(15);
    expect(worker.health).toMatchObject({ running: 3, pendingSettlements: 12 });
  });

  it('makes a graceful shutdown wait until every acknowledgement receipt has arrived', async () => {
    const worker = await new Worker().send(100);
    await worker.start(done);
    void worker.runtime.drain();
    await worker.clock.advanceBy(RECEIPT_MS - 1);
    expect([worker.runtime.state, worker.backlog()]).toEqual(['draining', 100]);
    await worker.clock.advanceBy(1);
    expect([worker.runtime.state, worker.backlog()]).toEqual(['closed', 0]);
  });

  it("lets other keys run while a key's next message waits for the previous acknowledgement receipt", async () => {
    const worker = await new Worker().send(9, 3);
    await worker.start(done, { type: 'key-shared', ordering: 'key', concurrency: 1 });
    expect(worker.runs).toEqual(range(3));
    await worker.clock.advanceBy(RECEIPT_MS);
    expect(worker.runs).toEqual(range(6));
  });

  it('lets an ordered partition run its whole backlog without a warning about maxLaneMessages', async () => {
    const worker = await new Worker().send(30);
    await worker.start(done, { type: 'exclusive', ordering: 'partition', maxLaneMessages: 5 });
    await worker.clock.advanceBy(seconds(1));
    expect(worker.runs).toEqual(range(30));
    expect(worker.world.log.filter(({ level }) => level === 'warn')).toEqual([]);
  });

  it('lets other keys run at once while 99 messages are queued behind a failed message of one key', async () => {
    const worker = await new Worker().send(100, 1);
    await worker.send(200);
    await worker.start((n) => (n === 0 ? retry('no') : success()), { type: 'exclusive', ordering: 'key' });
    expect(worker.runs).toEqual(range(200));
  });

  it('does not open the circuit breaker for scattered failures', async () => {
    const worker = await new Worker().send(1_000);
    await worker.start((n) => (n % 5 === 4 ? retry('no') : success()), { deliveryPause: {} });
    expect(worker.runs).toHaveLength(1_000);
    expect(worker.health?.deliveryPause).toMatchObject({ state: 'closed', opened: 0 });
  });

  it('sends each acknowledgement before the next CPU-bound handler starts', async () => {
    const worker = await new Worker().send(5);
    let busyMs = 0;
    const clock: Clock = {
      now: () => worker.clock.now() + busyMs,
      elapsedMs: () => worker.clock.elapsedMs(),
      setTimer: (delayMs, run) => worker.clock.setTimer(delayMs, run),
      nextTurn: (run) => worker.clock.nextTurn(run),
    };
    const compute = (): Outcome => {
      busyMs += 100;
      return success();
    };
    await worker.start(compute, {}, { clock });
    // The first time slice starts once the clock has moved.
    expect(worker.ackCalls.map(({ length }) => length)).toEqual([2, 1, 1, 1]);
  });

  it.each([-1, 1.5, Infinity])('rejects the invalid value %d at start', async (maxPendingSettlements) => {
    await expect(new Worker().start(done, { maxPendingSettlements })).rejects.toThrow(
      '"maxPendingSettlements" must be',
    );
  });
});

describe('grouped acknowledgements', () => {
  it('are sent when a graceful shutdown starts, so they are not lost when another runtime closes the shared transport', async () => {
    const world = new World();
    const transport = embedded({ broker: world.broker });
    const runtimes: Runtime[] = [];
    const handle = (): Outcome => {
      queueMicrotask(() => runtimes.forEach((runtime) => void runtime.drain()));
      return success();
    };
    for (const source of [orders, refunds]) {
      const handlers = [defineHandler({ name: 'h', source, subscription: 's', handle })];
      runtimes.push(await world.start({ transport, handlers, telemetry: undefined }));
    }
    await world.publish('orders', 1);
    await world.clock.advanceBy(seconds(1));
    expect([runtimes.map(({ state }) => state), world.backlog('orders', 's')]).toEqual([['closed', 'closed'], 0]);
  });

  it('that fail for one topic do not affect another topic, and are retried without rerunning the handlers', async () => {
    const worker = await new Worker().send(10);
    await worker.send(10, 10, 'refunds');
    worker.failsAck = (ids) => ids.some((id) => id.topic.endsWith('orders'));
    await worker.start(done, { prefetch: 100 });
    await worker.clock.advanceBy(RECEIPT_MS);
    expect(worker.ackCalls.map(({ length }) => length)).toEqual([10, 10]);
    expect([worker.backlog(), worker.backlog('refunds'), worker.health?.kept]).toEqual([10, 0, 10]);
    worker.failsAck = () => false;
    await worker.clock.advanceBy(seconds(5));
    expect([worker.backlog(), worker.runs.length, worker.world.reports.length]).toEqual([0, 20, 20]);
    expect(worker.health).toMatchObject({ running: 0, pendingSettlements: 0, kept: 0 });
  });

  it('log one warning for each failed call, not for each message', async () => {
    const worker = await new Worker().send(50);
    worker.failsAck = () => true;
    await worker.start(done);
    await worker.clock.advanceBy(RECEIPT_MS);

    const warnings = worker.world.log.filter(({ level }) => level === 'warn');
    expect(worker.ackCalls.map((ids) => ids.length)).toEqual([50]);
    expect(warnings.map(({ message }) => message)).toEqual(['acknowledging failed']);
  });
});

describe("a handler's outgoing messages that await the broker's confirmation", () => {
  it('are limited to about 1,000 pending publishes, and each is stored before its input is acknowledged', async () => {
    const worker = await new Worker().send(3_200);
    await worker.start(forward, { maxPendingSettlements: 3_000 });
    for (let round = 0; round < 13; round++) {
      await worker.clock.advanceBy(RECEIPT_MS);
      expect(worker.ackCalls.flat().map(({ entryId }) => entryId)).toEqual(worker.stored);
    }
    expect(worker.backlog()).toBe(0);
    expect(worker.mostPublishing).toBeGreaterThanOrEqual(1_000);
    expect(worker.mostPublishing).toBeLessThanOrEqual(1_000 + 16);
  });

  it.each<[string, HandlerOptions]>([
    ['retry topic messages', { retryTopic: true }],
    ['dead letters', { redelivery: { maxDeliveries: 1 } }],
  ])(
    'include %s, so that failed messages free their concurrency slots before the publish is confirmed',
    async (_, options) => {
      const worker = await new Worker().send(200);
      await worker.start(() => retry('failed'), options);
      await worker.clock.advanceBy(5 * RECEIPT_MS);
      expect(worker.runs).toEqual(range(200));
    },
  );

  it('are limited in total size by maxPendingSettlementBytes', async () => {
    const worker = await new Worker().send(100);
    const large = (): Outcome => success(receipts.message('x'.repeat(1_000)));
    await worker.start(large, { concurrency: 2, maxPendingSettlementBytes: 5_000 });
    await worker.clock.advanceBy(seconds(2));
    expect(worker.backlog()).toBe(0);
    expect(worker.mostPublishing).toBeLessThanOrEqual(4 + 2);
  });

  it('stay in order with concurrency 1, even if a publish fails', async () => {
    const worker = await new Worker().send(30);
    const failing = new Set<unknown>([20]);
    worker.failsPublish = (value) => failing.delete(value);
    await worker.start(forward, { concurrency: 1 });
    await worker.clock.advanceBy(seconds(5));
    expect(worker.stored).toEqual(range(30));
  });

  it('pause the subscription when their destination goes down', async () => {
    const worker = await new Worker().send(300);
    worker.failsPublish = () => worker.stored.length >= 50;
    await worker.start(forward);
    await worker.clock.advanceBy(seconds(10));
    expect(worker.health).toMatchObject({ state: 'degraded', pausedBy: ['outage'] });
    expect(worker.runs.length).toBeLessThan(150);
    worker.failsPublish = () => false;
    await worker.clock.advanceBy(minutes(2));
    expect([worker.runs, worker.backlog()]).toEqual([range(300), 0]);
  });

  it('cause a "subscription paused" log line that names the output topic as the failed dependency if publishing fails', async () => {
    const worker = await new Worker().send(100);
    worker.failsPublish = () => true;
    await worker.start(forward);
    await worker.clock.advanceBy(2 * RECEIPT_MS);

    const pauses = worker.world.log.filter(({ message }) => message === 'subscription paused');
    expect(pauses).toMatchObject([{ fields: { reason: 'outage', dependenciesDown: ['output topic'] } }]);
  });

  it('are published in at most `concurrency` transactions at a time without `group`', async () => {
    const worker = await new Worker().send(40);
    await worker.start(forward, { transactional: { group: false }, concurrency: 4 });
    await worker.clock.advanceBy(seconds(5));
    expect([worker.mostPublishing, worker.backlog()]).toEqual([4, 0]);
  });
});

describe('a message whose outgoing message is unconfirmed', () => {
  /** Returns the most publishes that are pending at once. */
  async function mostPublishingWith(options: HandlerOptions): Promise<number> {
    const worker = await new Worker().send(100, 1);
    await worker.start(forward, { concurrency: 4, ...options });
    await worker.clock.advanceBy(seconds(5));
    expect(worker.backlog()).toBe(0);
    return worker.mostPublishing;
  }

  it('keeps its slot only if the circuit breaker needs its result', async () => {
    expect(await mostPublishingWith({})).toBeGreaterThan(4);
    expect(await mostPublishingWith({ deliveryPause: { windowSize: 10 } })).toBe(4);
  });

  it('counts towards fairness.maxConcurrent', async () => {
    expect(await mostPublishingWith({ fairness: { maxConcurrent: 2 } })).toBe(2);
  });

  it('keeps its slot until a publish has been confirmed', async () => {
    const worker = await new Worker().send(100);
    await worker.start(forward, { concurrency: 4 });
    await worker.clock.advanceBy(RECEIPT_MS - 1);
    expect(worker.runs).toHaveLength(4);
    await worker.clock.advanceBy(1);
    expect(worker.runs.length).toBeGreaterThan(2 * 4);
  });
});

it('a failed acknowledgement is retried after 1 s, backing off to 1 min, without running the handler again', async () => {
  const worker = await new Worker().send(1);
  worker.failsAck = () => true;
  await worker.start(done);
  const callsAfter = (ms: number) => worker.clock.advanceBy(ms).then(() => worker.ackCalls.length);
  expect([await callsAfter(RECEIPT_MS + 999), await callsAfter(1), await callsAfter(1_500)]).toEqual([1, 2, 2]);
  const before = await callsAfter(minutes(10));
  expect((await callsAfter(10 * (minutes(1) + RECEIPT_MS))) - before).toBe(10);
  worker.failsAck = () => false;
  await worker.clock.advanceBy(minutes(2));

  expect([worker.runs, worker.backlog()]).toEqual([[0], 0]);
});

it('a batch handler finishes at most concurrency × maxMessages + maxPendingSettlements messages before a receipt', async () => {
  const world = new World();
  onTestFinished(() => world.end());
  world.broker.inject({ slowAcknowledge: { ms: seconds(1) } });
  let finished = 0;
  const limits = { concurrency: 2, maxPendingSettlements: 5, batch: { maxMessages: 10, maxWaitMs: 1 } };
  const handle = (deliveries: readonly unknown[]): Outcome => ((finished += deliveries.length), success());
  await world.start({ handlers: [defineHandler({ name: 'h', source: orders, subscription: 's', ...limits, handle })] });
  for (const n of range(100)) await world.publish('orders', n);
  await world.clock.advanceBy(999);

  expect(finished).toBeGreaterThanOrEqual(2 * 10);
  expect(finished).toBeLessThanOrEqual(2 * 10 + 5);
  await world.clock.advanceBy(seconds(30));
});
