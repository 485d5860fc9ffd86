// Deliveries that wait in memory, without a slot, for a handler retry, a settlement retry or a redelivery.
import type { Clock } from '../../ports/clock.js';
import type { DeliveryRecord, RecordState } from '../state/delivery-record.js';

export type KeptState = Extract<RecordState, 'kept' | 'unsettled' | 'returning'>;

export class KeptDeliveries {
  readonly #clock: Clock;
  readonly #onDue: (record: DeliveryRecord) => void;
  readonly #records = new Set<DeliveryRecord>();
  #bytes = 0;

  /** @param onDue called once per due record, after it is removed. */
  constructor(clock: Clock, onDue: (record: DeliveryRecord) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  get size(): number {
    return this.#records.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether a settlement retry is pending, excluding those that the broker rejected. */
  get unsettled(): boolean {
    for (const { pending } of this.#records) if (pending?.refused === false) return true;
    return false;
  }

  /** The records that need manual intervention. */
  get givenUp(): readonly DeliveryRecord[] {
    return [...this.#records].filter(({ givenUp }) => givenUp !== undefined);
  }

  /** Keeps `record` until its `dueMs`. */
  add(record: DeliveryRecord, state: KeptState): void {
    record.state = state;
    this.#records.add(record);
    this.#bytes += record.payloadBytes;
    // A blocked message has no due time.
    if (record.dueMs === Infinity) return;
    record.timer = this.#clock.setTimer(Math.max(0, record.dueMs - this.#clock.now()), () => {
      this.#remove(record);
      this.#onDue(record);
    });
  }

  take(matches: (record: DeliveryRecord) => boolean): DeliveryRecord[] {
    const taken = [...this.#records].filter(matches);
    for (const record of taken) this.#remove(record);
    return taken;
  }

  #remove(record: DeliveryRecord): void {
    record.timer?.cancel();
    record.timer = undefined;
    if (this.#records.delete(record)) this.#bytes -= record.payloadBytes;
  }
}
