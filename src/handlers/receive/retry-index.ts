// Reads a subscription's retry index, and keeps the handler's own record in it. Records stay unacknowledged, which is
// what makes the broker retain them.
import { TransportError, toError } from '../../core/base/errors.js';
import { Alarm } from '../../core/base/async/timers.js';
import {
  decodeRetryIndexRecord,
  encodeRetryIndexRecord,
  retryIndexRecordOf,
  retryIndexTopic,
  type RetryIndexRecord,
} from '../plan/former-retry-topics.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { OpenSubscriptionOptions } from './joined-subscription.js';

/** Another worker may hold some of the records. */
const READ_TIMEOUT_MS = 5_000;
const PREFETCH = 100;
const NOT_RECORDED_WARNING =
  'could not record the name of the retry topic, so a release without it would not finish its retries; run "pulsework provision"';

export interface RetryIndexOptions extends OpenSubscriptionOptions {
  readonly namespace: string;
}

export class RetryIndex {
  readonly #plan: HandlerPlan;
  readonly #options: RetryIndexOptions;
  readonly #backlogOf: (topic: string) => Promise<number | undefined>;
  readonly #signal: AbortSignal;
  readonly #topic: string;
  /** Undefined unless the handler's retry topic has a custom name. */
  readonly #ownRecord: string | undefined;
  /** By their encoded form. Includes the records that have expired since they were read. */
  readonly #records = new Map<string, RetryIndexRecord>();
  #lastBacklog = 0;
  /** A worker that cannot read the index publishes only once, instead of at each check. */
  #mayPublish = true;
  #isOwnRecordStored = false;

  /** @param backlogOf returns undefined if the role may not ask. */
  constructor(
    plan: HandlerPlan,
    options: RetryIndexOptions,
    backlogOf: (topic: string) => Promise<number | undefined>,
    signal: AbortSignal,
  ) {
    const own = retryIndexRecordOf(plan);
    this.#plan = plan;
    this.#options = options;
    this.#backlogOf = backlogOf;
    this.#signal = signal;
    this.#topic = retryIndexTopic(options.namespace, plan);
    this.#ownRecord = own && encodeRetryIndexRecord(own);
  }

  /** Returns the known records. Never rejects. Call it once at a time. */
  async refresh(): Promise<readonly RetryIndexRecord[]> {
    // The next call tries again, and the handler's own consumer reports an outage.
    await this.#readIfChanged().catch(() => undefined);
    if (this.#ownRecord !== undefined && this.#mayPublish && !this.#isOwnRecordStored && !this.#signal.aborted) {
      await this.#publish(this.#ownRecord).catch((error: unknown) => this.#onPublishFailed(toError(error)));
    }
    return [...this.#records.values()];
  }

  async #readIfChanged(): Promise<void> {
    const backlog = (await this.#backlogOf(this.#topic)) ?? 0;
    if (backlog === this.#lastBacklog || this.#signal.aborted) return;
    const stored = backlog === 0 ? new Map<string, RetryIndexRecord>() : await this.#read(backlog);
    if (stored === undefined) return;
    for (const [text, record] of stored) this.#records.set(text, record);
    this.#lastBacklog = stored.size;
    this.#isOwnRecordStored = this.#ownRecord !== undefined && stored.has(this.#ownRecord);
    this.#mayPublish ||= this.#isOwnRecordStored;
  }

  /** Removes the copies that workers publish when they start together. Returns undefined if records are missing. */
  async #read(count: number): Promise<Map<string, RetryIndexRecord> | undefined> {
    const { transport, clock } = this.#options;
    const { subscription } = this.#plan.spec;
    const spec = { subscription, type: 'shared', initialPosition: 'earliest', prefetch: PREFETCH } as const;
    const consumer = await transport.subscribe({ ...spec, topics: [this.#topic], consumerName: 'retry-index' });
    const stop = new AbortController();
    const abort = (): void => stop.abort();
    const timeout = new Alarm(clock, abort);
    timeout.set(this.#signal.aborted ? 0 : READ_TIMEOUT_MS);
    this.#signal.addEventListener('abort', abort);
    try {
      const stored = new Map<string, RetryIndexRecord>();
      for (let left = count; left > 0; left--) {
        const message = await consumer.receive(stop.signal);
        if (message === undefined) return undefined;
        const record = decodeRetryIndexRecord(message.payload);
        if (record === undefined) continue;
        const text = encodeRetryIndexRecord(record);
        if (stored.has(text)) await consumer.acknowledge([message.id]);
        stored.set(text, record);
      }
      return stored;
    } finally {
      timeout.close();
      this.#signal.removeEventListener('abort', abort);
      await consumer.close();
    }
  }

  async #publish(text: string): Promise<void> {
    const { transport } = this.#options;
    if ((await transport.isTopicMissing?.(this.#topic)) === true) {
      throw new TransportError('TOPIC_NOT_FOUND', `${this.#topic} does not exist`, { retriable: false });
    }
    const publisher = await transport.publisher(this.#topic, { initialSubscription: this.#plan.spec.subscription });
    try {
      await publisher.publish({ payload: new TextEncoder().encode(text), properties: {} }, publisher.nextSequenceId());
      this.#mayPublish = false;
    } finally {
      await publisher.close();
    }
  }

  #onPublishFailed(error: Error): void {
    if (this.#signal.aborted || (error instanceof TransportError && error.retriable)) return;
    this.#mayPublish = false;
    this.#options.logger.warn(NOT_RECORDED_WARNING, { handler: this.#plan.name, topic: this.#topic, error });
  }
}
