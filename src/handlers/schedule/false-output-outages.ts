// Identifies outputs that a plugin or a validator always rejects with an error that `onError` takes for an outage. Such an
// output fails, and fails again after the output of a later run was published.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import { originOf } from './false-outage-detector.js';

/** Above this limit the oldest message is forgotten, and has to be identified again. */
const MAX_REMEMBERED_MESSAGES = 50_000;

const FALSE_OUTAGE_WARNING =
  'an output keeps reporting an outage while others are published, so its message uses up its attempts; if only some outputs need that dependency, list the error in the handler\'s "outage" option';

export interface FalseOutputOutagesOptions {
  readonly handler: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class FalseOutputOutages {
  readonly #options: FalseOutputOutagesOptions;
  /** By origin, which is stable across redeliveries and retry topics. */
  readonly #firstFailureMsByOrigin: LRUCache<string, number> = countedCache(MAX_REMEMBERED_MESSAGES);
  /** The start of the latest run whose output was published. An earlier run may have passed before the outage began. */
  #latestPublishedRunMs = -Infinity;
  #hasWarned = false;

  constructor(options: FalseOutputOutagesOptions) {
    this.#options = options;
  }

  /** Call when the record's output reports an outage. */
  isFailureCausedByMessage(record: DeliveryRecord, error: Error): boolean {
    const { handler, clock, logger } = this.#options;
    const origin = originOf(record);
    if (!this.#firstFailureMsByOrigin.has(origin)) this.#firstFailureMsByOrigin.set(origin, clock.now());
    if (!this.hasLaterRunPublished(record)) return false;
    if (!this.#hasWarned) logger.warn(FALSE_OUTAGE_WARNING, { handler, error });
    this.#hasWarned = true;
    return true;
  }

  /** Whether a run that started after the record's first failure has published its output. */
  hasLaterRunPublished(record: DeliveryRecord): boolean {
    return this.#latestPublishedRunMs > (this.#firstFailureMsByOrigin.get(originOf(record)) ?? Infinity);
  }

  forget(record: DeliveryRecord): void {
    this.#firstFailureMsByOrigin.delete(originOf(record));
  }

  onOutputPublished({ startedMs, failures }: PendingSettlement): void {
    this.#latestPublishedRunMs = Math.max(this.#latestPublishedRunMs, startedMs);
    // An output that waited has succeeded, so the outage was real.
    if (failures > 0) this.#firstFailureMsByOrigin.clear();
  }
}
