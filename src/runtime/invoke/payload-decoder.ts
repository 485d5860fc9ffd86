// Turns the message of a delivery into the payload that its handler receives.
import type { Delivery } from '../../core/handler/delivery.js';
import type { Logger } from '../../ports/logger.js';
import { DecodeFailure, decodePayload, type PayloadReader } from '../base/payload.js';
import {
  LOSSLESS_CODEC_HINT,
  PayloadWithRoundedIntegers,
  roundedIntegersByDelivery,
} from '../base/rounded-integers.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { HandlerDelivery, type HandlerRun } from './handler-run.js';

export class PayloadDecoder {
  readonly #plan: HandlerPlan;
  readonly #logger: Logger;
  #hasWarnedOfRoundedIntegers = false;

  constructor(plan: HandlerPlan, logger: Logger) {
    this.#plan = plan;
    this.#logger = logger;
  }

  /** Returns an Undecodable or the input of `delivery`. Returns a promise only if the validator does. */
  decode(record: DeliveryRecord): unknown {
    const { message } = record;
    if (message.unreadable !== undefined) return new DecodeFailure(message.unreadable);
    const bytes = message.payload?.length ?? 0;
    const { maxPayloadBytes } = this.#plan;
    if (maxPayloadBytes !== undefined && bytes > maxPayloadBytes)
      return new DecodeFailure(`payload of ${bytes} bytes exceeds "maxPayloadBytes" (${maxPayloadBytes})`);
    return decodePayload(message, this.#readerFor(record));
  }

  createDelivery(record: DeliveryRecord, decoded: unknown, run: HandlerRun): Delivery {
    if (!(decoded instanceof PayloadWithRoundedIntegers)) return new HandlerDelivery(record, this.#plan, decoded, run);
    const delivery = new HandlerDelivery(record, this.#plan, decoded.payload, run);
    roundedIntegersByDelivery.set(delivery, decoded.integers);
    if (!this.#hasWarnedOfRoundedIntegers) {
      this.#hasWarnedOfRoundedIntegers = true;
      const fields = { ...record.lineFields(this.#plan.name), field: decoded.integers.firstFieldPath };
      this.#logger.warn(`an integer above 2^53 lost digits; ${LOSSLESS_CODEC_HINT}`, fields);
    }
    return delivery;
  }

  /** The source may be a single partition. A retry letter of unknown origin uses the first topic's reader. */
  #readerFor(record: DeliveryRecord): PayloadReader {
    const { readers, patternReader } = this.#plan;
    const { id, letter } = record.message;
    const reader =
      patternReader ?? readers.get(id.topic) ?? readers.get(record.originTopic) ?? (letter && [...readers.values()][0]);
    if (reader === undefined) throw new Error(`no payload reader for topic ${id.topic}`);
    return reader;
  }
}
