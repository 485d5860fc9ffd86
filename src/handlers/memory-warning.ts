// Warns that the worker is close to a memory limit, and names the handlers and workflow types that hold the most.
import { minutes } from '../core/base/options.js';
import type { ReceivedMessage } from '../core/message/message.js';
import type { Clock } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import { watchMemory, type LowMemory } from '../system/memory-watch.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { DeliveryRecord } from './state/delivery-record.js';

const REPEAT_INTERVAL_MS = minutes(1);
/** Of each kind, because a history that is still loading has no size yet. */
const MAX_LISTED_HOLDERS = 3;

export type MemoryHolder = ({ readonly handler: string } | { readonly workflow: string }) & {
  /** The number of messages or active workflows. */
  readonly count: number;
  /** Their payloads or histories as stored. Decoded values take more. */
  readonly bytes: number;
  /** The option that bounds most of these bytes. */
  readonly lower: string;
};

interface MemoryWarningOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly parts: () => readonly { memoryHolders?(): readonly MemoryHolder[] }[];
}

export class MemoryWarning {
  readonly close: () => void = watchMemory(this);
  readonly #options: MemoryWarningOptions;
  #warnedAtMs = -Infinity;

  constructor(options: MemoryWarningOptions) {
    this.#options = options;
  }

  onLowMemory(low: LowMemory): void {
    const { clock, logger, parts } = this.#options;
    if (clock.elapsedMs() < this.#warnedAtMs + REPEAT_INTERVAL_MS) return;
    this.#warnedAtMs = clock.elapsedMs();
    const all = parts()
      .flatMap((part) => part.memoryHolders?.() ?? [])
      .filter(({ count }) => count > 0)
      .toSorted((a, b) => b.bytes - a.bytes || b.count - a.count);
    const listed = ['handler', 'workflow'].flatMap((kind) =>
      all.filter((one) => kind in one).slice(0, MAX_LISTED_HOLDERS),
    );
    const largest = all.filter((one) => listed.includes(one));
    logger.warn(
      'the worker is close to its memory limit; lower the options listed in "largest", or give it more memory',
      {
        ...low,
        largest,
      },
    );
  }
}

export function memoryOfHandler(
  plan: HandlerPlan,
  records: readonly DeliveryRecord[],
  prefetched: readonly ReceivedMessage[],
): MemoryHolder {
  const runningOption = plan.batch === undefined ? 'concurrency' : 'batch.maxBytes';
  let bytes = prefetched.reduce((sum, { payload }) => sum + (payload?.length ?? 0), 0);
  const bytesByOption = new Map([['prefetch', bytes]]);
  for (const { state, payloadBytes } of records) {
    const option = state === 'running' ? runningOption : 'maxHeldBytes';
    bytesByOption.set(option, (bytesByOption.get(option) ?? 0) + payloadBytes);
    bytes += payloadBytes;
  }
  const [lower] = [...bytesByOption].reduce((most, next) => (next[1] >= most[1] ? next : most));
  return { handler: plan.name, count: records.length + prefetched.length, bytes, lower };
}
