// Follows the segments of a scalable topic. A watch on a classic topic reveals its migration to a scalable one.
import { TransportError, toError } from '../../../core/base/errors.js';
import { minutes, seconds } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import { OperationStallTracker, type StallReporter } from '../../../ports/operation-stall-tracker.js';
import type { Connection } from '../network/connection.js';
import { createReconnectBackoff, retryTransient, withJitter } from '../network/retry-transient.js';
import { SERVER_ERROR_NUMBERS, connectionLostError, serverError } from '../network/server-errors.js';
import type { CommandBody } from '../protocol/commands.js';
import { classicTopicExistsError, describeNamesakes, hasClassicTopic, mayBeNamesakeLayout } from './namesake-topics.js';
import { runOnScalableBroker, openWatch, type BrokerWatch, type ClusterRequestContext } from './scalable-brokers.js';
import { segmentsOf, type SegmentLayoutData, type Segment } from './segments.js';

type SegmentLayoutUpdate = CommandBody<'SCALABLE_TOPIC_UPDATE'>;
export type LayoutContext = ClusterRequestContext & { readonly reports: StallReporter };

/** A broker drops an update if it cannot look up a segment at that moment, so the watch is renewed at intervals. */
const WATCH_RENEW_INTERVAL_MS = { scalable: seconds(10), classic: minutes(1) } as const;

export class SegmentLayoutWatch {
  /** Undefined while the topic is a classic one. */
  segments: readonly Segment[] | undefined;
  /** Set while a separate scalable topic has the name of this classic one. */
  warning: string | undefined;
  readonly #context: LayoutContext;
  readonly #topic: string;
  readonly #createIfMissing: boolean;
  readonly #onChange: () => void;
  readonly #connectionStall: OperationStallTracker;
  #brokerWatch: BrokerWatch<SegmentLayoutUpdate> | undefined;
  readonly #nextRenewal: Alarm;
  #consecutiveFailureCount = 0;
  #isRenewing = false;
  #closed = false;

  constructor(context: LayoutContext, topic: string, createIfMissing: boolean, onChange: () => void) {
    this.#context = context;
    this.#nextRenewal = new Alarm(context.options.clock, () => void this.renew());
    this.#topic = topic;
    this.#createIfMissing = createIfMissing;
    this.#onChange = onChange;
    this.#connectionStall = new OperationStallTracker(context.reports, { kind: 'connection', topic });
  }

  /** Whether a classic topic's watch has not started, because no broker had scalable topics. */
  get isWaitingForScalableBroker(): boolean {
    return this.#brokerWatch === undefined && !isScalableTopic(this.#topic);
  }

  /** For a classic name, a failure is retried in the background instead. @throws TransportError */
  async open(): Promise<void> {
    if (!isScalableTopic(this.#topic)) return this.renew();
    // A lost connection schedules a renewal, which would close the watch that the next attempt waits for.
    this.#isRenewing = true;
    await retryTransient(() => this.#openBrokerWatch(), this.#context.options);
    this.#isRenewing = false;
    this.#scheduleRenewal();
  }

  /** Fetches the layout now. Never rejects. */
  async renew(): Promise<void> {
    if (this.#isRenewing || this.#closed || !this.#context.pool.hasScalableBroker) return;
    this.#isRenewing = true;
    try {
      await this.#openBrokerWatch();
      this.#consecutiveFailureCount = 0;
      this.#connectionStall.clear();
    } catch (error) {
      this.#onFailure(toError(error));
    }
    this.#isRenewing = false;
    this.#scheduleRenewal();
  }

  close(): void {
    this.#closed = true;
    this.#nextRenewal.close();
    this.#brokerWatch?.close();
    this.#connectionStall.clear();
  }

  async #openBrokerWatch(): Promise<void> {
    const topic = this.#topic;
    const watch = (createIfMissing: boolean): Promise<void> =>
      runOnScalableBroker(this.#context, topic, (broker) => this.#watchOnBroker(broker, createIfMissing));
    try {
      await watch(false);
    } catch (error) {
      if (!this.#createIfMissing || !isScalableTopic(topic) || !isTopicNotFound(error)) throw error;
      if (await hasClassicTopic(this.#context, topic)) throw classicTopicExistsError(topic);
      await watch(true);
    }
  }

  async #watchOnBroker(broker: Connection, createIfMissing: boolean): Promise<void> {
    const topic = this.#topic;
    this.#brokerWatch?.close();
    if (this.#closed) return;
    // The first epoch of a watch may be lower than the last known one, if the topic was deleted and created again.
    let latest: SegmentLayoutData | undefined;
    const updated = ({ layout }: SegmentLayoutUpdate): void => {
      if (layout === undefined || layout.epoch < (latest?.epoch ?? 0)) return;
      const isFirst = latest === undefined;
      latest = layout;
      if (!this.#isInDoubt(layout)) this.#applyUpdate(layout);
      else if (!isFirst) void this.renew();
    };
    const detached = (reason: Error): void => {
      this.#onFailure(reason);
      this.#scheduleRenewal();
    };
    const request = { name: 'SCALABLE_TOPIC_LOOKUP', body: { topic, createIfMissing } } as const;
    this.#brokerWatch = openWatch(this.#context, broker, request, { updated, detached });
    const first = layoutOrThrow(topic, await this.#brokerWatch.firstUpdate);
    if (!this.#isInDoubt(latest ?? first)) return;
    if (await hasClassicTopic(this.#context, topic)) {
      if (this.warning === undefined) this.#context.options.logger?.warn(describeNamesakes(topic));
      this.warning = describeNamesakes(topic);
    } else this.#applyUpdate(latest ?? first);
  }

  /** Whether the layout counts only if the classic topic is gone. */
  #isInDoubt(layout: SegmentLayoutData): boolean {
    return this.segments === undefined && mayBeNamesakeLayout(this.#topic, layout);
  }

  #applyUpdate(layout: SegmentLayoutData): void {
    this.warning = undefined;
    const segments = segmentsOf(this.#topic, layout);
    if (segments === undefined || layoutFingerprint(segments) === layoutFingerprint(this.segments ?? [])) return;
    this.segments = segments;
    this.#onChange();
  }

  #onFailure(error: Error): void {
    this.#consecutiveFailureCount += 1;
    if (this.segments !== undefined && !this.#closed) this.#connectionStall.set(error);
  }

  #scheduleRenewal(): void {
    const { options } = this.#context;
    if (options.closed?.aborted === true) return this.#nextRenewal.close();
    const everyMs = withJitter(
      this.segments === undefined ? WATCH_RENEW_INTERVAL_MS.classic : WATCH_RENEW_INTERVAL_MS.scalable,
      options.random,
    );
    const waitMs =
      this.#consecutiveFailureCount === 0
        ? everyMs
        : Math.min(everyMs, createReconnectBackoff(options)(this.#consecutiveFailureCount));
    this.#nextRenewal.set(waitMs);
  }
}

/** Fetches a topic's layout once, without creating the topic. Undefined if it does not exist. @throws TransportError */
export async function fetchSegmentLayout(
  context: ClusterRequestContext,
  topic: string,
): Promise<SegmentLayoutData | undefined> {
  const body = { topic, createIfMissing: false };
  try {
    return await runOnScalableBroker(context, topic, async (broker) => {
      const watch = openWatch(context, broker, { name: 'SCALABLE_TOPIC_LOOKUP', body });
      return layoutOrThrow(topic, await watch.firstUpdate.finally(() => watch.close()));
    });
  } catch (error) {
    if (isTopicNotFound(error)) return undefined;
    throw error;
  }
}

function isTopicNotFound(error: unknown): boolean {
  return error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND';
}

/** @throws TransportError if the update reports an error. */
function layoutOrThrow(
  topic: string,
  { layout, error = SERVER_ERROR_NUMBERS.unknown, message = '' }: SegmentLayoutUpdate,
): SegmentLayoutData {
  if (layout !== undefined) return layout;
  // The broker reports every failure as a missing topic, even an unreachable metadata store.
  if (error === SERVER_ERROR_NUMBERS.topicNotFound && !/not found|does not exist/i.test(message)) {
    throw connectionLostError(`lookup of the segments of ${topic}: ${message}`);
  }
  throw serverError(`lookup of the segments of ${topic}`, error, message);
}

function layoutFingerprint(segments: readonly Segment[]): string {
  return segments.map(({ identity, isSealed }) => `${identity} ${isSealed}`).join();
}
