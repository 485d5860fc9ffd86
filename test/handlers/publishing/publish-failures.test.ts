// Failed publishes on a deduplicating broker: nothing is lost or reordered, and a failing destination uses no attempts.
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import {
  Runtime,
  TransportError,
  defineHandler,
  hours,
  minutes,
  poison,
  retryAfter,
  success,
  topic,
  type ErrorCode,
  type HandlerOptions,
  type Outcome,
  type OutgoingMessage,
  type RuntimeOptions,
  type Transport,
} from 'pulsework';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { memoryOutbox } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';
import { transportWith } from '../../support/fakes/transport-with.js';

const orders = topic<number>('orders');
const receipts = topic<number>('receipts');
const full = (name: string): string => (name.includes('://') ? name : `persistent://public/default/${name}`);
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const forward = (value: number): Outcome => success(receipts.message(value));

class Service {
  readonly world = new World();
  readonly clock = this.world.clock;
  readonly broker = new EmbeddedBroker({
    clock: this.clock,
    deduplication: true,
    transactions: { store: memoryMetadataStore() },
  });
  readonly outbox = memoryOutbox({ clock: this.clock });
  readonly rejections = new Map<string, TransportError>();
  /** Topics whose producers never open. */
  readonly hanging = new Set<string>();
  readonly attempts: number[] = [];
  runtime!: Runtime;

  async start(
    handle: (value: number) => Outcome | Promise<Outcome>,
    options: HandlerOptions = {},
    more: Partial<RuntimeOptions> = {},
  ): Promise<void> {
    onTestFinished(() => this.world.end());
    const handler = defineHandler({
      name: 'h',
      source: orders,
      subscription: 's',
      ...options,
      handle: ({ payload, attempt }) => {
        this.attempts.push(attempt);
        return handle(payload);
      },
    });
    this.runtime = await this.world.start({ transport: this.#transport(), handlers: [handler], ...more });
  }

  async send(...values: number[]): Promise<void> {
    for (const value of values) {
      await this.broker.publish('orders', { payload: Buffer.from(`${value}`), properties: {} });
    }
    await this.clock.advanceBy(1);
  }

  async addToOutbox(...messages: OutgoingMessage[]): Promise<void> {
    const transaction = this.outbox.begin();
    this.outbox.add(transaction, ...messages);
    transaction.commit();
    await this.clock.advanceBy(1);
  }

  async stored(name = 'receipts'): Promise<unknown[]> {
    return (await readTopic(this.broker, this.clock, name, 'reader')).map(payloadOf);
  }

  failOnce(name: string): void {
    this.broker.inject({ topics: [name], failPublish: { times: 1, stored: false } });
  }

  reject(name: string, code: ErrorCode, retriable = false): void {
    this.rejections.set(full(name), new TransportError(code, `rejected with ${code}`, { retriable }));
  }

  /** Checks that the outage is reported in time, lets it outlast every attempt, and ends it. */
  async outlastOutage(name = 'receipts'): Promise<void> {
    await this.clock.advanceBy(10_000);
    expect(this.runtime.stalls().filter(({ kind }) => kind !== 'paused')).toMatchObject([
      { kind: 'publish', topic: full(name) },
    ]);
    expect(this.runtime.health()[0]?.state).toBe('degraded');
    expect(this.runtime.health()[0]?.reason).toContain('rejected with');
    await this.clock.advanceBy(minutes(10));
    this.rejections.clear();
    await this.clock.advanceBy(minutes(2));
    expect(this.runtime.stalls()).toEqual([]);
    expect(this.runtime.health()[0]?.state).toBe('running');
  }

  /** A producer stays dead after a rejection, as in Pulsar's own clients. */
  #transport(): Transport {
    const inner = embedded({ broker: this.broker });
    return transportWith(inner, {
      newTransaction: (options) => inner.newTransaction(options),
      publisher: async (name, request) => {
        if (this.hanging.has(name)) await new Promise(() => undefined);
        let error = this.rejections.get(name);
        if (error !== undefined) throw error;
        const publisher = await inner.publisher(name, request);
        return {
          topic: name,
          nextSequenceId: () => publisher.nextSequenceId(),
          close: () => publisher.close(),
          publish: (...args) => {
            if (error?.retriable !== false) error = this.rejections.get(name);
            return error === undefined ? publisher.publish(...args) : Promise.reject(error);
          },
        };
      },
    });
  }
}

describe('a publish retried after a later one on a deduplicating broker', () => {
  it.each([
    ['receipts', forward],
    ['orders-s-DLQ', () => poison('invalid')],
    ['orders-s-RETRY', () => retryAfter(hours(1), 'later')],
  ])('is not dropped as a duplicate on the topic %s', async (name, handle) => {
    const service = new Service();
    await service.start(handle, { retryTopic: true });
    service.failOnce(name);
    await service.send(1, 2);
    await service.clock.advanceBy(5_000);

    expect(await service.stored(name)).toEqual([2, 1]);
  });

  it('keeps the order of outgoing messages with one key', async () => {
    const service = new Service();
    await service.start(() => success(...range(3).map((value) => receipts.message(value, { key: 'k' }))));
    service.failOnce('receipts');
    await service.send(0);
    await service.clock.advanceBy(5_000);

    expect(await service.stored()).toEqual([0, 1, 2]);
  });

  it('is not dropped as a duplicate when outbox rows use both the short and the full name of one topic', async () => {
    const service = new Service();
    await service.start(forward, {}, { outbox: service.outbox });
    service.failOnce('receipts');
    await service.addToOutbox(receipts.message(1, { key: 'k' }), topic(full('receipts')).message(2, { key: 'k' }));
    await service.clock.advanceBy(5_000);

    expect(await service.stored()).toEqual([1, 2]);
  });
});

describe.each<[ErrorCode, boolean]>([
  ['TOPIC_NOT_FOUND', false],
  ['NOT_ALLOWED', false],
  ['AUTHENTICATION_FAILED', false],
  ['CONNECTION_LOST', true],
])('an output topic that rejects publishes with %s', (code, retriable) => {
  it.each([false, true])('pauses the handler and uses no attempts (transactional: %s)', async (transactional) => {
    const service = new Service();
    await service.start(forward, { transactional, concurrency: 2 });
    await service.send(0);
    service.reject('receipts', code, retriable);
    await service.send(...range(10).slice(1));
    expect(service.runtime.health()[0]).toMatchObject({ pausedBy: ['outage'], dependenciesDown: ['output topic'] });
    expect(service.attempts.length).toBeLessThanOrEqual(4);
    await service.outlastOutage();

    expect(((await service.stored()) as number[]).toSorted((a, b) => a - b)).toEqual(range(10));
    expect(service.attempts).toEqual(range(10).map(() => 1));
  });

  it.each([false, true])(
    'uses no attempts of a handler that awaits a publisher (in a transaction: %s)',
    async (inTransaction) => {
      const service = new Service();
      await service.start(async (value) => {
        if (inTransaction) await service.runtime.transaction((open) => open.publisher(receipts).publish(value));
        else await service.runtime.publisher(receipts).publish(value);
        return success();
      });
      await service.send(0);
      service.reject('receipts', code, retriable);
      await service.send(1);
      await service.outlastOutage();

      expect(await service.stored()).toEqual([0, 1]);
      expect(new Set(service.attempts)).toEqual(new Set([1]));
    },
  );

  it('does not lose a dead letter, even if onDeadLetterRefused would acknowledge the message', async () => {
    const service = new Service();
    await service.start(() => poison('invalid'), { onDeadLetterRefused: () => 'acknowledge' });
    await service.send(0);
    service.reject('orders-s-DLQ', code, retriable);
    await service.send(1);
    await service.outlastOutage('orders-s-DLQ');

    expect(await service.stored('orders-s-DLQ')).toEqual([0, 1]);
  });

  it('delays the publishing of outbox rows until the topic recovers, and loses none', async () => {
    const service = new Service();
    await service.start(forward, {}, { outbox: service.outbox });
    await service.addToOutbox(receipts.message(0, { key: 'k' }));
    service.reject('receipts', code, retriable);
    await service.addToOutbox(receipts.message(1, { key: 'k' }));
    await service.outlastOutage();

    expect(await service.stored()).toEqual([0, 1]);
  });

  it("delays a workflow's publishes until the topic recovers, without failing the workflow's step", async () => {
    const service = new Service();
    await service.start(forward);
    const publish = async (): Promise<void> => {
      await service.runtime.publisher(receipts).publish(2);
    };
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      run: async (flow) => {
        await flow.publish(receipts, 1);
        await flow.step('second', publish, { redelivery: { maxDeliveries: 1 } });
      },
    });
    const workflows = await Workflows.start({
      runtime: service.runtime,
      store: memoryWorkflowStore(),
      definitions: [job],
    });
    await service.send(0);
    service.reject('receipts', code, retriable);
    await workflows.start(job, { id: '1', input: null });
    await service.outlastOutage();

    expect(new Set(await service.stored())).toEqual(new Set([0, 1, 2]));
  });
});

describe('a publish failure that is specific to one message', () => {
  const once = { redelivery: { maxDeliveries: 1 } };

  it.each<[ErrorCode, number | undefined, string]>([
    ['MESSAGE_TOO_LARGE', undefined, 'the message is too large'],
    ['NOT_ALLOWED', hours(1), 'NotAllowedError: Exceeds max allowed delivery delay'],
  ])(
    'counts as a failed attempt when the broker rejects a publish with %s (deliverAfterMs: %s)',
    async (code, deliverAfterMs, text) => {
      const service = new Service();
      await service.start(async (value) => {
        await service.runtime.publisher(receipts).publish(value, { deliverAfterMs });
        return success();
      }, once);
      await service.send(0);
      service.rejections.set(full('receipts'), new TransportError(code, text, { retriable: false }));
      await service.send(1);

      expect(await service.stored('orders-s-DLQ')).toEqual([1]);
    },
  );

  it("uses an attempt if the message's reply topic does not exist", async () => {
    const service = new Service();
    await service.start((value) => success({ ...receipts.message(value), replyTo: full('unknown') }), once);
    service.reject('unknown', 'TOPIC_NOT_FOUND');
    await service.send(1);

    expect(await service.stored('orders-s-DLQ')).toEqual([1]);
  });

  it('does not block messages whose output goes to other topics', async () => {
    const service = new Service();
    await service.start((value) => success(topic(`tenant-${value}`).message(value)));
    service.reject('tenant-1', 'TOPIC_NOT_FOUND');
    await service.send(1);
    await service.send(2);

    expect(await service.stored('tenant-2')).toEqual([2]);
  });
});

it('the runtime rejects non-persistent dead letter and retry topics for a persistent source', async () => {
  const service = new Service();
  const deadLetterTopic = 'non-persistent://public/default/dead';
  const retryTopic = 'non-persistent://public/default/retry';

  await expect(service.start(forward, { deadLetterTopic, retryTopic })).rejects.toMatchObject({
    problems: [deadLetterTopic, retryTopic].map((name): unknown =>
      expect.stringContaining(`${name} stores no messages`),
    ),
  });
});

it('the runtime accepts a non-persistent dead letter topic for a pattern of non-persistent topics', async () => {
  const source = { pattern: /non-persistent:\/\/public\/default\/ticks-.+/ };
  const deadLetterTopic = 'non-persistent://public/default/dead';
  const handler = defineHandler({ name: 'h', source, subscription: 's', deadLetterTopic, handle: () => success() });
  const { clock, logger, broker } = new Service().world;

  const runtime = await Runtime.start({ transport: embedded({ broker }), clock, logger, handlers: [handler] });

  expect(runtime.state).toBe('running');
  await runtime.close();
});

it('the runtime warns once if a transactional handler receives producer batches', async () => {
  const service = new Service();
  await service.start(forward, { transactional: true });
  await service.broker.publishBatch(
    'orders',
    range(3).map((value) => ({ payload: Buffer.from(`${value}`), properties: {} })),
  );
  await service.clock.advanceBy(1);

  expect(service.world.log.filter(({ message }) => message.includes('producer batch'))).toHaveLength(1);
});

it('the runtime starts even if the check for missing topics hangs', async () => {
  const service = new Service();
  const transport = transportWith(embedded({ broker: service.broker }), {
    isTopicMissing: () => new Promise(() => undefined),
  });
  await service.start(forward, { publishes: [receipts] }, { transport });
  await service.send(1);

  expect(await service.stored()).toEqual([1]);
});

describe('input messages whose handler publishes to a missing topic', () => {
  const route = (value: number) => (value < 100 ? topic<number>('missing') : receipts);
  const healthy = range(50).map((value) => value + 100);

  it.each(['returned', 'transactional', 'awaited'])('do not stop the messages behind them: %s', async (how) => {
    const service = new Service();
    const handle = async (value: number): Promise<Outcome> => {
      if (how !== 'awaited') return success(route(value).message(value));
      await service.runtime.publisher(route(value)).publish(value);
      return success();
    };
    await service.start(handle, { transactional: how === 'transactional', concurrency: 4 });
    service.reject('missing', 'TOPIC_NOT_FOUND');
    await service.send(...range(10), ...healthy);
    await service.clock.advanceBy(10_000);
    expect(await service.stored()).toHaveLength(healthy.length);
    await service.outlastOutage('missing');

    expect(await service.stored('missing')).toHaveLength(10);
    expect(new Set(service.attempts)).toEqual(new Set([1]));
  });

  it('do not pause the handler if a publish to another topic has just succeeded', async () => {
    const service = new Service();
    await service.start((value) => success(route(value).message(value)));
    service.reject('missing', 'TOPIC_NOT_FOUND');
    await service.send(100);
    await service.send(...range(100), 101);

    expect(await service.stored()).toEqual([100, 101]);
  });

  it.each([
    [2, 10],
    [1, 0],
  ])('with concurrency %i, are tried %i more times in 10 s while every publish fails', async (concurrency, trials) => {
    const service = new Service();
    await service.start(forward, { concurrency });
    service.reject('receipts', 'TOPIC_NOT_FOUND');
    await service.send(...range(100));
    const before = service.attempts.length;
    await service.clock.advanceBy(10_000);

    expect(service.attempts).toHaveLength(before + trials);
  });
});

it.each([
  ['orders-s-DLQ', poison('invalid')],
  ['orders-s-RETRY', retryAfter(hours(1))],
])('other messages are still handled while the producer for the topic %s is opening', async (name, failure) => {
  const service = new Service();
  await service.start((value) => (value < 100 ? failure : forward(value)), { retryTopic: true });
  service.hanging.add(full(name));
  await service.send(...range(101));

  expect(await service.stored()).toEqual([100]);
});
