// The environment of a conformance case: topics, clients, waits that work in virtual and real time, and cleanup.
import type { AccessMode } from '../../../core/message/access-mode.js';
import type { EncodedMessage, ReceivedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import type { Clock } from '../../../ports/clock.js';
import type { Transaction, TransactionOptions } from '../../../ports/transaction.js';
import type { Publisher, Transport } from '../../../ports/transport.js';
import type {
  BrokerBehaviour,
  ConformanceHarness,
  OptionalHarnessMethod,
  SubscriptionFigures,
} from './conformance-harness.js';
import { ConformanceFailure, expectTrue } from './expectations.js';
import { TestSubscription } from './test-subscription.js';

const DEFAULT_TIMEOUT_MS = 20_000;
/** The timeout for a broker restart. */
const BROKER_RESTART_TIMEOUT_MS = 120_000;
/** Polling intervals. The first polls are more frequent because most events happen immediately. */
const INITIAL_POLL_INTERVAL_MS = 1;
const POLL_INTERVAL_MS = 10;

/** A string is shorthand for a message with only that payload. */
export type TestMessage = string | Partial<EncodedMessage>;

/** Overrides for the default subscription settings. */
export type TestSubscriptionOptions = Partial<Omit<SubscriptionSpec, 'topics'>> & {
  /** A separate client, to simulate another process. @default the world's default transport */
  readonly transport?: Transport | undefined;
};

interface Closable {
  close(): Promise<unknown>;
}

/** @advanced */
export class ConformanceWorld {
  readonly broker: BrokerBehaviour;
  readonly #harness: ConformanceHarness;
  readonly #opened: Closable[] = [];
  readonly #publishersByTopic = new Map<string, Promise<Publisher>>();
  #defaultTransport: Promise<Transport> | undefined;
  #consumerCount = 0;

  constructor(harness: ConformanceHarness, broker: Partial<BrokerBehaviour> = {}) {
    const { batchIndexAck = true, earlyDeliveryMs = 0, rewindsOnAbort = false } = broker;
    this.broker = { batchIndexAck, earlyDeliveryMs, rewindsOnAbort };
    this.#harness = harness;
  }

  get clock(): Clock {
    return this.#harness.clock;
  }

  /** How long to wait for an expected event. */
  get timeoutMs(): number {
    return this.#harness.timeoutMs ?? DEFAULT_TIMEOUT_MS;
  }

  /** Whether `figures` is available, for a case that uses it only to avoid a race. @internal */
  get hasStatistics(): boolean {
    return this.#harness.statistics !== undefined;
  }

  /** Returns the default transport. */
  transport(): Promise<Transport> {
    return (this.#defaultTransport ??= this.newTransport());
  }

  async newTransport(): Promise<Transport> {
    return this.closeAtEnd(await this.#harness.newTransport());
  }

  /** Closes `resource` when the case ends, even if the case fails. @internal */
  closeAtEnd<T extends Closable>(resource: T): T {
    this.#opened.push(resource);
    return resource;
  }

  /** Returns the full name of an unused topic. */
  newTopic(partitions = 0): Promise<string> {
    return this.#harness.newTopic(partitions);
  }

  elapse(ms: number): Promise<void> {
    return this.#harness.elapse(ms);
  }

  /** A delivery time that makes the broker hold a message for at least `ms` from now. */
  heldFor(ms: number): number {
    return this.clock.now() + ms + this.broker.earlyDeliveryMs;
  }

  /** Checks that the broker may have released a message with this delivery time by now. */
  expectDue(deliverAtMs: number): void {
    const earlyMs = deliverAtMs - this.clock.now();
    expectTrue(earlyMs <= this.broker.earlyDeliveryMs, `the delayed message arrived ${earlyMs} ms early`);
  }

  /** Publishes the messages sequentially and returns their ids. */
  async publish(topic: string, ...messages: readonly TestMessage[]): Promise<MessageId[]> {
    const publisher = await this.publisher(topic);
    const ids: MessageId[] = [];
    for (const message of messages) {
      const publishing = publisher.publish(toEncodedMessage(message), publisher.nextSequenceId());
      ids.push(await this.until(publishing, 'the receipt of a publish'));
    }
    return ids;
  }

  /** Begins a transaction on the default transport. Requires 'transactions' in the case's `needs`. */
  async begin(options?: TransactionOptions): Promise<Transaction> {
    const transport = await this.transport();
    if (transport.newTransaction === undefined) {
      throw new ConformanceFailure('a case that uses transactions must list them in "needs"');
    }
    return this.until(transport.newTransaction(options), 'a new transaction');
  }

  /** Publishes the messages sequentially in `transaction` and returns their ids. */
  async publishIn(
    transaction: Transaction,
    topic: string,
    ...messages: readonly TestMessage[]
  ): Promise<readonly MessageId[]> {
    const publisher = await this.publisher(topic);
    const ids: MessageId[] = [];
    for (const message of messages) {
      const publishing = publisher.publish(toEncodedMessage(message), publisher.nextSequenceId(), { transaction });
      ids.push(await this.until(publishing, 'the receipt of a publish in a transaction'));
    }
    return ids;
  }

  /** Resolves when the outcome is decided. Consumers see the result shortly afterwards. */
  async commit(transaction: Transaction): Promise<void> {
    await this.until(transaction.commit(), 'a commit');
  }

  async abort(transaction: Transaction): Promise<void> {
    await this.until(transaction.abort(), 'an abort');
  }

  /** Waits for the backlog to reach this size, since commits apply asynchronously. Requires 'statistics'. */
  async backlogIs(topic: string, backlog: number, subscription = 's'): Promise<void> {
    const left = async (): Promise<boolean> => (await this.figures(topic, subscription)).backlog === backlog;
    await this.eventually(left, `a backlog of ${backlog}`);
  }

  /** Returns one cached publisher per topic, so that order and sequence ids come from a single producer. */
  publisher(topic: string): Promise<Publisher> {
    const known = this.#publishersByTopic.get(topic);
    if (known !== undefined) return known;
    const made = this.transport().then((transport) => transport.publisher(topic));
    this.#publishersByTopic.set(topic, made);
    return made;
  }

  /** Publishes the messages as one entry. Only for cases that need 'producer-batches'. */
  publishBatch(topic: string, ...messages: readonly TestMessage[]): Promise<readonly MessageId[]> {
    return this.#requireHarnessMethod('publishBatch')(topic, messages.map(toEncodedMessage));
  }

  /** Publishes the message in chunks. Only for cases that need 'producer-chunks'. */
  publishChunked(topic: string, message: TestMessage, maxChunkBytes: number): Promise<MessageId> {
    const publishing = this.#requireHarnessMethod('publishChunked')(topic, toEncodedMessage(message), maxChunkBytes);
    return this.until(publishing, 'the receipt of a chunked message');
  }

  /** Only for cases that need 'statistics'. */
  figures(topic: string, subscription = 's'): Promise<SubscriptionFigures> {
    return this.#requireHarnessMethod('statistics')(topic, subscription);
  }

  /** Only for cases that need 'unload'. */
  async unload(topic: string): Promise<void> {
    await this.until(this.#requireHarnessMethod('unload')(topic), 'the unload of a topic');
  }

  /** Only for cases that need 'terminate'. */
  terminate(topic: string): Promise<MessageId> {
    return this.until(this.#requireHarnessMethod('terminate')(topic), 'the termination of a topic');
  }

  /** Only for cases that need 'grow'. */
  async grow(topic: string, partitions: number): Promise<void> {
    await this.until(this.#requireHarnessMethod('grow')(topic, partitions), 'adding partitions');
  }

  /** Only for cases that need 'deduplicate'. */
  async deduplicate(topic: string): Promise<void> {
    await this.until(this.#requireHarnessMethod('deduplicate')(topic), 'deduplication');
  }

  /** Only for cases that need 'expire'. */
  async expire(topic: string, olderThanMs: number, subscription = 's'): Promise<void> {
    await this.until(this.#requireHarnessMethod('expire')(topic, subscription, olderThanMs), 'the expiry of messages');
  }

  /** Returns false if the broker rejects the deletion. Only for cases that need 'delete-subscription'. */
  deleteSubscription(topic: string, subscription = 's'): Promise<boolean> {
    return this.until(
      this.#requireHarnessMethod('deleteSubscription')(topic, subscription),
      'the deletion of a subscription',
    );
  }

  /** Only for cases that need 'delete-topic'. */
  async deleteTopic(topic: string): Promise<void> {
    await this.until(this.#requireHarnessMethod('deleteTopic')(topic), 'the deletion of a topic');
  }

  /** Opens a publisher on `transport`, or on a new client by default. Only for cases that need 'access-modes'. */
  async publisherAs(topic: string, mode: AccessMode, transport?: Transport): Promise<Publisher> {
    return this.#requireHarnessMethod('publisherAs')(transport ?? (await this.newTransport()), topic, mode);
  }

  /** Only for cases that need 'restart'. */
  async restart(): Promise<void> {
    await this.until(this.#requireHarnessMethod('restart')(), 'the restart of the broker', BROKER_RESTART_TIMEOUT_MS);
  }

  readDeadLetters(topic: string, subscription: string): Promise<readonly ReceivedMessage[]> {
    return this.#harness.readDeadLetters(topic, subscription);
  }

  /** Opens a subscription. Defaults: name `s`, type Shared, earliest position, prefetch 100. */
  async subscribe(
    topics: string | readonly string[],
    options: TestSubscriptionOptions = {},
  ): Promise<TestSubscription> {
    const { transport, ...rest } = options;
    const client = transport ?? (await this.transport());
    const subscription = await client.subscribe({
      topics: typeof topics === 'string' ? [topics] : topics,
      subscription: 's',
      type: 'shared',
      initialPosition: 'earliest',
      prefetch: 100,
      consumerName: `consumer-${(this.#consumerCount += 1)}`,
      ...rest,
    });
    return new TestSubscription(this, subscription);
  }

  /** Awaits `promise`. @throws ConformanceFailure naming `what` on timeout. */
  async until<T>(promise: Promise<T>, what: string, withinMs = this.timeoutMs): Promise<T> {
    if (await this.comes(promise, withinMs)) return promise;
    throw new ConformanceFailure(`${what}: timed out after ${withinMs} ms`);
  }

  /** Whether `promise` settles within `withinMs`. */
  async comes(promise: Promise<unknown>, withinMs: number): Promise<boolean> {
    let settled = false;
    const settle = (): void => void (settled = true);
    promise.then(settle, settle);
    const isSettled = (): boolean => settled;
    await this.elapse(0);
    for (let waited = 0; waited < withinMs && !isSettled();) {
      const step = waited < POLL_INTERVAL_MS ? INITIAL_POLL_INTERVAL_MS : POLL_INTERVAL_MS;
      await this.elapse(step);
      waited += step;
    }
    return isSettled();
  }

  /** Polls until `look` returns true. @throws ConformanceFailure naming `what` on timeout. */
  async eventually(look: () => boolean | Promise<boolean>, what: string): Promise<void> {
    const begunMs = this.clock.now();
    while (!(await look())) {
      if (this.clock.now() - begunMs > this.timeoutMs) {
        throw new ConformanceFailure(`${what}: condition not met within ${this.timeoutMs} ms`);
      }
      await this.elapse(POLL_INTERVAL_MS);
    }
  }

  /** Returns an optional harness method. The case must list the matching feature in `needs`. */
  #requireHarnessMethod<K extends OptionalHarnessMethod>(member: K): NonNullable<ConformanceHarness[K]> {
    const able = this.#harness[member];
    if (able === undefined) {
      throw new ConformanceFailure(`a case that uses ${member} must list the matching ability in "needs"`);
    }
    // The harness may be an instance of a class.
    return able.bind(this.#harness) as typeof able;
  }

  /** Closes all runtimes and transports that the case opened. */
  async close(): Promise<void> {
    const closing = Promise.allSettled(this.#opened.toReversed().map(async (resource) => resource.close()));
    await this.until(closing, 'closing the transports');
  }
}

const encoder = new TextEncoder();

export function toEncodedMessage(message: TestMessage): EncodedMessage {
  if (typeof message === 'string') return { payload: encoder.encode(message), properties: {} };
  return { payload: encoder.encode(''), properties: {}, ...message };
}
