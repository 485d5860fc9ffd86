// A queue of deliveries that wait for a slot. With `fairness`, each first waits for its key's quota.
import type { DeliveryRecord } from '../state/delivery-record.js';
import { FairnessLimiter, type FairnessDependencies } from './fairness-limiter.js';
import { insertByPosition } from './position-order.js';
import type { NamedQueue } from './full-buffer.js';

export class ReadyDeliveries {
  #records: DeliveryRecord[] = [];
  readonly #fairness: FairnessLimiter | undefined;
  readonly #admit: (record: DeliveryRecord) => void;

  /** @param isSorted whether deliveries leave in broker order. Otherwise they leave in the order added. */
  constructor(deps: Omit<FairnessDependencies, 'onAdmitted'>, isSorted = false) {
    this.#admit = (record) => (isSorted ? insertByPosition(this.#records, record) : void this.#records.push(record));
    this.#fairness = deps.plan.fairness && new FairnessLimiter({ ...deps, onAdmitted: this.#admit });
  }

  /** Number of admitted deliveries that wait for a slot. */
  get size(): number {
    return this.#records.length;
  }

  /** Number of deliveries that wait for their key's quota. */
  get throttledCount(): number {
    return this.#fairness?.waitingCount ?? 0;
  }

  get throttledBytes(): number {
    return this.#fairness?.waitingBytes ?? 0;
  }

  /** A key whose quota queue is full, if any. */
  get keyWithFullQueue(): string | undefined {
    return this.#fairness?.keyWithFullQueue;
  }

  throttledQueues(): Iterable<NamedQueue> {
    return this.#fairness?.nonEmptyQueues() ?? [];
  }

  /** The topics of the admitted deliveries. */
  get topics(): readonly string[] {
    return this.#records.map(({ message }) => message.id.topic);
  }

  add(record: DeliveryRecord): void {
    if (this.#fairness === undefined) this.#admit(record);
    else this.#fairness.enqueue(record);
  }

  /** Removes the next record to run. Call `onRunEnded` when its run finishes. */
  take(): DeliveryRecord | undefined {
    return this.#markStarted(this.#records.shift());
  }

  /** Removes the first matching record to run, ignoring order and quota. */
  takeFirstIgnoringQuota(matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    const at = this.#records.findIndex(matches);
    return this.#markStarted(at < 0 ? this.#fairness?.takeWaiting(matches) : this.#records.splice(at, 1)[0]);
  }

  /** Like `takeFirstIgnoringQuota`, but only among records that are within their quota. */
  takeFirstWithinQuota(matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    return this.#records.some(matches) ? this.takeFirstIgnoringQuota(matches) : undefined;
  }

  onRunEnded(record: DeliveryRecord): void {
    this.#fairness?.onRunEnded(record);
  }

  /** Removes matching records that will not run. */
  remove(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const throttled = this.#fairness?.removeWaiting(matches) ?? [];
    const removed = this.#records.filter(matches);
    this.#records = this.#records.filter((record) => !matches(record));
    for (const record of removed) this.#fairness?.onAdmittedRecordRemoved(record);
    return [...removed, ...throttled];
  }

  #markStarted(record: DeliveryRecord | undefined): DeliveryRecord | undefined {
    if (record !== undefined) this.#fairness?.onRunStarted(record);
    return record;
  }
}
