// Reads a retained message as its handler would, without running the handler.
import { WriterSchemas } from '../../../../core/client/writer-schemas.js';
import type { Delivery } from '../../../../core/handler/delivery.js';
import type { EventType } from '../../../../core/handler/routing.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { originOf } from '../../../../core/message/origin.js';
import { DecodeFailure } from '../../../../handlers/base/payload.js';
import { composeReceiveHooks } from '../../../../handlers/hooks/receive-hooks.js';
import { HandlerRun } from '../../../../handlers/invoke/handler-run.js';
import { PayloadDecoder } from '../../../../handlers/invoke/payload-decoder.js';
import { SkippedMessage } from '../../../../handlers/invoke/router.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { DeliveryRecord } from '../../../../handlers/state/delivery-record.js';
import { NO_FAILURES } from '../../../../handlers/state/failure-histories.js';
import type { Inspection } from '../inspection.js';

export interface DecodedMessage {
  /** Undefined if the handler would not receive the message. */
  readonly delivery?: Delivery;
  readonly type?: EventType | undefined;
  /** The handler discards messages of this type. */
  readonly isUnmatched?: boolean;
}

export class MessageDecoder {
  readonly #decoder: PayloadDecoder;
  readonly #schemas: WriterSchemas;

  constructor(plan: HandlerPlan, { start, transport }: Inspection) {
    const restore = composeReceiveHooks(plan.name, start.plugins, plan.plugins ?? []);
    this.#decoder = new PayloadDecoder(plan, restore);
    this.#schemas = new WriterSchemas(transport);
  }

  /** Returns undefined if the message is unreadable or its schema was deleted. */
  async withSchema(message: ReceivedMessage): Promise<ReceivedMessage | undefined> {
    const schema = await this.#schemas.schemaOfMessage(message);
    return message.unreadable !== undefined || schema === 'deleted' ? undefined : { ...message, schema };
  }

  /** @param message a result of `withSchema` */
  async decode(message: ReceivedMessage): Promise<DecodedMessage> {
    const letter = { ...originOf(message), attempts: 0, republished: 0, dueMs: 0 };
    const record = new DeliveryRecord({ ...message, letter }, NO_FAILURES);
    const run = new HandlerRun();
    try {
      const payload = await this.#decoder.decode(record, run);
      if (payload instanceof SkippedMessage) return { isUnmatched: true };
      if (payload instanceof DecodeFailure) return { type: run.route?.type };
      return { type: run.route?.type, delivery: this.#decoder.createDelivery(record, payload, run) };
    } catch {
      // A plugin or a schema threw. The caller reports the message as unreadable, or lets the handler fail on it.
      return { type: run.route?.type };
    }
  }
}
