// Publishes dead letters and retry letters with the schema of the original message, so that typed consumers can read them.
import { toError } from '../../core/base/errors.js';
import { withSchemaFallback } from '../../core/client/message-copies.js';
import { WriterSchemas } from '../../core/client/writer-schemas.js';
import type { RunObserver } from '../../ports/telemetry.js';
import type { PublishFailure } from '../base/publish-failure.js';
import type { Publishers } from '../publish/publishers.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingPublish } from '../state/pending-settlement.js';

export class DeadOrRetryLetterSender {
  readonly #publishers: Publishers;
  readonly #schemas: WriterSchemas;

  constructor(publishers: Publishers) {
    this.#publishers = publishers;
    this.#schemas = new WriterSchemas(publishers.registry);
  }

  async send(
    letter: PendingPublish,
    record: DeliveryRecord,
    observer: RunObserver | undefined,
  ): Promise<PublishFailure | undefined> {
    const publishers = this.#publishers;
    const { topic, message } = letter;
    let failure: PublishFailure | undefined;
    try {
      const found = await this.#schemas.schemaOfMessage(record.message);
      const copy = { ...message, schema: found === 'deleted' ? undefined : found };
      await withSchemaFallback(topic, copy, publishers.registry, async (variant) => {
        const attempt: PendingPublish = { ...letter, message: variant };
        failure = await publishers.publishPlain(attempt, observer);
        letter.receipt = attempt.receipt;
        // An open producer has registered the schema, so its timeout is no reason to drop that.
        if (failure !== undefined && (failure.kind !== 'transient' || failure.lacksProducer)) throw failure.error;
      });
    } catch (error) {
      // Otherwise a lookup failed, which is never the fault of the message.
      if (error !== failure?.error) return { kind: 'transient', error: toError(error), topic };
    }
    return failure;
  }
}
