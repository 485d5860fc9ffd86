// Shares one layout watch among all producers and consumers of a topic.
import { isScalableTopic, partitionOf } from '../../../core/message/topic-name.js';
import { LayoutWatch, type LayoutContext } from './layout-watch.js';
import type { Segment } from './segments.js';

export interface LayoutHandle {
  /** Resolves once `segments` is known. Close the handle if it rejects. @throws TransportError */
  readonly opened: Promise<void>;
  /** Oldest first. Undefined for a classic topic. */
  segments(): readonly Segment[] | undefined;
  /** Asks the broker for an update that may have been missed. */
  renew(): void;
  close(): void;
}

interface SharedWatch {
  readonly watch: LayoutWatch;
  readonly opened: Promise<void>;
  readonly listeners: Set<() => void>;
}

/** Whether a full name is that of a scalable topic, or of a classic topic that can be migrated to one. */
export function mayHaveSegments(topic: string): boolean {
  return isScalableTopic(topic) || (topic.startsWith('persistent:') && partitionOf(topic) < 0);
}

export class Layouts {
  readonly #context: LayoutContext;
  readonly #watches = new Map<string, SharedWatch>();

  constructor(context: LayoutContext) {
    this.#context = context;
    // Watches of classic topics are idle until then, which may be after an upgrade of the cluster.
    context.pool.onScalableBroker = () => {
      for (const { watch } of this.#watches.values()) if (watch.isIdle) void watch.renew();
    };
  }

  /** @param changed called when the segments change, possibly before `opened` resolves. */
  watch(topic: string, createIfMissing: boolean, changed: () => void): LayoutHandle {
    const key = `${createIfMissing} ${topic}`;
    const shared = this.#watches.get(key) ?? this.#open(topic, createIfMissing);
    const { watch, opened, listeners } = shared;
    this.#watches.set(key, shared);
    listeners.add(changed);
    return {
      opened,
      segments: () => watch.segments,
      renew: () => void watch.renew(),
      close: () => {
        if (!listeners.delete(changed) || listeners.size > 0) return;
        this.#watches.delete(key);
        watch.close();
      },
    };
  }

  #open(topic: string, createIfMissing: boolean): SharedWatch {
    const listeners = new Set<() => void>();
    const watch = new LayoutWatch(this.#context, topic, createIfMissing, () => listeners.forEach((notify) => notify()));
    return { watch, listeners, opened: watch.open() };
  }
}
