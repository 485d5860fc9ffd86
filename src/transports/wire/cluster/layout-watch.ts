// Follows the segments of a scalable topic. A watch on a classic topic reveals its migration to a scalable one.
import { TransportError, toError } from '../../../core/base/errors.js';
import { minutes, seconds } from '../../../core/base/options.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import type { Timer } from '../../../ports/clock.js';
import { StallSlot, type StallReporter } from '../../../ports/stall-slot.js';
import { reconnectBackoff, retryTransient, withJitter } from '../network/retry-transient.js';
import { SERVER_ERROR, connectionLost, serverError } from '../network/server-errors.js';
import type { CommandBody } from '../protocol/commands.js';
import { askScalableBroker, openWatch, type BrokerWatch, type ClusterAccess } from './scalable-brokers.js';
import { segmentsOf, type LayoutData, type Segment } from './segments.js';

type LayoutUpdate = CommandBody<'SCALABLE_TOPIC_UPDATE'>;
export type LayoutContext = ClusterAccess & { readonly reports: StallReporter };

/** A broker drops an update if it cannot look up a segment at that moment, so the watch is renewed at intervals. */
const RENEW_INTERVAL_MS = { scalable: seconds(10), classic: minutes(1) } as const;

export class LayoutWatch {
  /** Undefined while the topic is a classic one. */
  segments: readonly Segment[] | undefined;
  readonly #context: LayoutContext;
  readonly #topic: string;
  readonly #createIfMissing: boolean;
  readonly #onChange: () => void;
  readonly #stall: StallSlot;
  #watch: BrokerWatch<LayoutUpdate> | undefined;
  #timer: Timer | undefined;
  #failures = 0;
  #isRenewing = false;
  #closed = false;

  constructor(context: LayoutContext, topic: string, createIfMissing: boolean, onChange: () => void) {
    this.#context = context;
    this.#topic = topic;
    this.#createIfMissing = createIfMissing;
    this.#onChange = onChange;
    this.#stall = new StallSlot(context.reports, { kind: 'connection', topic });
  }

  /** Whether a classic topic's watch has not started, because no broker had scalable topics. */
  get isIdle(): boolean {
    return this.#watch === undefined && !isScalableTopic(this.#topic);
  }

  /** For a classic name, a failure is retried in the background instead. @throws TransportError */
  async open(): Promise<void> {
    if (!isScalableTopic(this.#topic)) return this.renew();
    await retryTransient(() => this.#attach(), this.#context.options);
    this.#scheduleRenewal();
  }

  /** Fetches the layout now. Never rejects. */
  async renew(): Promise<void> {
    if (this.#isRenewing || this.#closed || !this.#context.pool.hasScalableBroker) return;
    this.#isRenewing = true;
    try {
      await this.#attach();
      this.#failures = 0;
      this.#stall.clear();
    } catch (error) {
      this.#onFailure(toError(error));
    }
    this.#isRenewing = false;
    this.#scheduleRenewal();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#watch?.close();
    this.#stall.clear();
  }

  #attach(): Promise<void> {
    const topic = this.#topic;
    return askScalableBroker(this.#context, topic, async (broker) => {
      this.#watch?.close();
      if (this.#closed) return;
      // The first epoch of a watch may be lower than the last known one, if the topic was deleted and created again.
      let epoch = 0;
      const updated = ({ layout }: LayoutUpdate): void => {
        if (layout === undefined || layout.epoch < epoch) return;
        epoch = layout.epoch;
        this.#applyUpdate(layout);
      };
      const detached = (reason: Error): void => {
        this.#onFailure(reason);
        this.#scheduleRenewal();
      };
      const body = { topic, createIfMissing: this.#createIfMissing };
      this.#watch = openWatch(this.#context, broker, { name: 'SCALABLE_TOPIC_LOOKUP', body }, { updated, detached });
      layoutOf(topic, await this.#watch.answer);
    });
  }

  #applyUpdate(layout: LayoutData): void {
    const segments = segmentsOf(this.#topic, layout);
    if (segments === undefined || layoutFingerprint(segments) === layoutFingerprint(this.segments ?? [])) return;
    this.segments = segments;
    this.#onChange();
  }

  #onFailure(error: Error): void {
    this.#failures += 1;
    if (this.segments !== undefined && !this.#closed) this.#stall.set(error);
  }

  #scheduleRenewal(): void {
    const { options } = this.#context;
    this.#timer?.cancel();
    if (this.#closed || options.closed?.aborted === true) return;
    const everyMs = withJitter(
      this.segments === undefined ? RENEW_INTERVAL_MS.classic : RENEW_INTERVAL_MS.scalable,
      options.random,
    );
    const waitMs = this.#failures === 0 ? everyMs : Math.min(everyMs, reconnectBackoff(options)(this.#failures));
    this.#timer = options.clock.setTimer(waitMs, () => void this.renew());
  }
}

/** Fetches a topic's layout once, without creating the topic. Undefined if it does not exist. @throws TransportError */
export async function fetchLayout(context: ClusterAccess, topic: string): Promise<LayoutData | undefined> {
  const body = { topic, createIfMissing: false };
  try {
    return await askScalableBroker(context, topic, async (broker) => {
      const watch = openWatch(context, broker, { name: 'SCALABLE_TOPIC_LOOKUP', body });
      return layoutOf(topic, await watch.answer.finally(() => watch.close()));
    });
  } catch (error) {
    if (error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND') return undefined;
    throw error;
  }
}

/** @throws TransportError if the update reports an error. */
function layoutOf(topic: string, { layout, error = SERVER_ERROR.unknown, message = '' }: LayoutUpdate): LayoutData {
  if (layout !== undefined) return layout;
  // The broker reports every failure as a missing topic, even an unreachable metadata store.
  if (error === SERVER_ERROR.topicNotFound && !/not found|does not exist/i.test(message))
    throw connectionLost(`lookup of the segments of ${topic}: ${message}`);
  throw serverError(`lookup of the segments of ${topic}`, error, message);
}

function layoutFingerprint(segments: readonly Segment[]): string {
  return segments.map(({ identity, isSealed }) => `${identity} ${isSealed}`).join();
}
