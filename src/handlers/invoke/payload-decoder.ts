// Turns the message of a delivery into the payload that its handler receives.
import type { Delivery } from '../../core/handler/delivery.js';
import type { EncodedPayload } from '../../core/message/codec.js';
import { findByOrigin } from '../../core/message/origin.js';
import { DecodeFailure, andThen, decodePayload, isPromiseLike, type PayloadReader } from '../base/payload.js';
import type { RestorePayload } from '../hooks/receive-hooks.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { HandlerDelivery, type HandlerRun } from './handler-run.js';
import { Router } from './router.js';

export class PayloadDecoder {
  readonly #plan: HandlerPlan;
  readonly #restorePayload: RestorePayload | undefined;
  readonly #router: Router | undefined;
  #restoredBytesByRun: WeakMap<HandlerRun, Uint8Array | null> | undefined;

  constructor(plan: HandlerPlan, restorePayload: RestorePayload | undefined) {
    this.#restorePayload = restorePayload;
    this.#plan = plan;
    this.#router = plan.routing && new Router(plan.routing, plan.unmatched === 'skip');
  }

  /**
   * Returns a DecodeFailure, a SkippedMessage or the input of `createDelivery`. Returns a promise only if a plugin or the
   * validator does.
   */
  decode(record: DeliveryRecord, run: HandlerRun): unknown {
    const { message } = record;
    if (message.unreadable !== undefined) return new DecodeFailure(message.unreadable);
    const router = this.#router;
    if (router === undefined) return this.#decodeReadable(record, run);
    const decoded = router.routeByProperty(message, run) ?? this.#decodeReadable(record, run);
    if (!isPromiseLike(decoded)) return router.routeByPayload(decoded, run);
    return Promise.resolve(decoded).then((value) => router.routeByPayload(value, run));
  }

  #decodeReadable(record: DeliveryRecord, run: HandlerRun): unknown {
    const { message } = record;
    if (this.#restorePayload === undefined) {
      return this.#checkSize(message) ?? decodePayload(message, this.#readerFor(record), run);
    }
    return this.#checkSize(message) ?? this.#restoreAndDecode(record, run, this.#restorePayload);
  }

  /** The size of the payload that was decoded. */
  payloadBytesOf(record: DeliveryRecord, run: HandlerRun): number {
    const restored = this.#restoredBytesByRun?.get(run);
    return restored === undefined ? record.payloadBytes : (restored?.length ?? 0);
  }

  /** The payload after the `onReceive` hooks, which undo an encryption that differs in each copy of a message. */
  decodedBytesOf(record: DeliveryRecord, run: HandlerRun): Uint8Array | null {
    const restored = this.#restoredBytesByRun?.get(run);
    return restored === undefined ? record.message.payload : restored;
  }

  createDelivery(record: DeliveryRecord, decoded: unknown, run: HandlerRun): Delivery {
    return new HandlerDelivery(record, this.#plan, decoded, run);
  }

  #restoreAndDecode(record: DeliveryRecord, run: HandlerRun, restorePayload: RestorePayload): unknown {
    return andThen(restorePayload(record, run), (payload) => {
      (this.#restoredBytesByRun ??= new WeakMap()).set(run, payload);
      const restored = { ...record.message, payload };
      return this.#checkSize(restored) ?? decodePayload(restored, this.#readerFor(record), run);
    });
  }

  #checkSize({ payload }: EncodedPayload): DecodeFailure | undefined {
    const { maxPayloadBytes } = this.#plan;
    if (maxPayloadBytes === undefined || payload === null || payload.length <= maxPayloadBytes) return undefined;
    return new DecodeFailure(`payload of ${payload.length} bytes exceeds "maxPayloadBytes" (${maxPayloadBytes})`);
  }

  /** The source may be a single partition. A retry letter of unknown origin uses the first topic's reader. */
  #readerFor(record: DeliveryRecord): PayloadReader {
    const { readers, patternReader } = this.#plan;
    const { id, letter } = record.message;
    const reader =
      patternReader ??
      readers.get(id.topic) ??
      (letter === undefined
        ? readers.get(record.originTopic)
        : (findByOrigin(readers, letter) ?? [...readers.values()][0]));
    if (reader === undefined) throw new Error(`no payload reader for topic ${id.topic}`);
    return reader;
  }
}
