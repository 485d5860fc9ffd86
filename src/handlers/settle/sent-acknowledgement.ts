// A settlement that only waits for the receipt of its acknowledgement. The consumer loop awaits that receipt, which a whole
// group shares, and passes it to `Settler.onAckReceipt`. That saves a promise per message.
import type { CallObserver } from '../../ports/telemetry.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import type { AckReceipt } from './ack-groups.js';

/** A class for the same reason as `PendingSettlement`. */
export class SentAcknowledgement {
  readonly record: DeliveryRecord;
  readonly pendingSettlement: PendingSettlement;
  readonly receipt: Promise<AckReceipt>;
  readonly observer: CallObserver | undefined;
  /** The bytes that the delivery retains in the settlement window. Undefined if it had no slot. */
  readonly retainedBytes: number | undefined;

  constructor(
    record: DeliveryRecord,
    pending: PendingSettlement,
    receipt: Promise<AckReceipt>,
    observer: CallObserver | undefined,
    windowBytes: number | undefined,
  ) {
    this.record = record;
    this.pendingSettlement = pending;
    this.receipt = receipt;
    this.observer = observer;
    this.retainedBytes = windowBytes;
  }
}
