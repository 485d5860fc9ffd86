// Shares one layout watch among all producers and consumers of a topic.
import { isScalableTopic, partitionOf } from '../../../core/message/topic-name.js';
import { SegmentLayoutWatch, type LayoutContext } from './segment-layout-watch.js';
import type { Segment } from './segments.js';

export interface SegmentLayoutHandle {
  /** Resolves once `segments` is known. Close the handle if it rejects. @throws TransportError */
  readonly opened: Promise<void>;
  /** Oldest first. Undefined for a classic topic. */
  segments(): readonly Segment[] | undefined;
  /** See `SegmentLayoutWatch.warning`. */
  warning(): string | undefined;
  /** Asks the broker for an update that may have been missed. */
  renew(): void;
  close(): void;
}

interface SharedWatch {
  readonly watch: SegmentLayoutWatch;
  readonly openPromise: Promise<void>;
  readonly changeListeners: Set<() => void>;
}

/** Whether a full name is that of a scalable topic, or of a classic topic that can be migrated to one. */
export function mayHaveSegments(topic: string): boolean {
  return isScalableTopic(topic) || (topic.startsWith('persistent:') && partitionOf(topic) < 0);
}

export class SegmentLayoutWatches {
  readonly #context: LayoutContext;
  readonly #sharedWatchesByKey = new Map<string, SharedWatch>();

  constructor(context: LayoutContext) {
    this.#context = context;
    // Watches of classic topics are idle until then, which may be after an upgrade of the cluster.
    context.pool.onScalableBroker = () => {
      for (const { watch } of this.#sharedWatchesByKey.values()) {
        if (watch.isWaitingForScalableBroker) void watch.renew();
      }
    };
  }

  /** @param changed called when the segments change, possibly before `opened` resolves. */
  watch(topic: string, createIfMissing: boolean, changed: () => void): SegmentLayoutHandle {
    const key = `${createIfMissing} ${topic}`;
    const shared = this.#sharedWatchesByKey.get(key) ?? this.#openSharedWatch(topic, createIfMissing);
    const { watch, openPromise, changeListeners } = shared;
    this.#sharedWatchesByKey.set(key, shared);
    changeListeners.add(changed);
    return {
      opened: openPromise,
      segments: () => watch.segments,
      warning: () => watch.warning,
      renew: () => void watch.renew(),
      close: () => {
        const wasListening = changeListeners.delete(changed);
        if (!wasListening || changeListeners.size > 0) return;
        this.#sharedWatchesByKey.delete(key);
        watch.close();
      },
    };
  }

  #openSharedWatch(topic: string, createIfMissing: boolean): SharedWatch {
    const listeners = new Set<() => void>();
    const watch = new SegmentLayoutWatch(this.#context, topic, createIfMissing, () =>
      listeners.forEach((notify) => notify()),
    );
    return { watch, changeListeners: listeners, openPromise: watch.open() };
  }
}
