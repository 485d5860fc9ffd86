// Publishes dead letters and retry letters with the schema of the original message, so that typed consumers can read them.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { copyProperties } from '../../core/message/properties.js';
import { SCHEMA_PROPERTY, type SchemaInfo } from '../../core/message/schema-info.js';
import type { RunObserver } from '../../ports/telemetry.js';
import type { PublishFailure } from '../base/publish-failure.js';
import { WriterSchemas } from '../base/writer-schemas.js';
import type { Publishers } from '../publish/publishers.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingPublish } from '../state/pending-settlement.js';

export class LetterSender {
  readonly #publishers: Publishers;
  readonly #schemas: WriterSchemas;

  constructor(publishers: Publishers) {
    this.#publishers = publishers;
    this.#schemas = new WriterSchemas(publishers.registry);
  }

  /**
   * A letter must be stored even if its topic rejects the schema. It is then sent without one or, if the topic requires
   * one, under the topic's own. In both cases a property holds the original schema.
   */
  async send(
    letter: PendingPublish,
    record: DeliveryRecord,
    observer: RunObserver | undefined,
  ): Promise<PublishFailure | undefined> {
    const publishers = this.#publishers;
    const { topic, message } = letter;
    const sendAs = async (schema: SchemaInfo | undefined, properties = message.properties) => {
      const attempt: PendingPublish = { ...letter, message: { ...message, schema, properties } };
      const failure = await publishers.publishPlain(attempt, observer);
      letter.receipt = attempt.receipt;
      return failure;
    };
    try {
      const found = await this.#schemas.of(record.message);
      const original = found === 'deleted' ? undefined : found;
      let failure = await sendAs(original);
      if (!rejectsSchema(failure)) return failure;
      const properties = copyProperties(message.properties);
      properties[SCHEMA_PROPERTY] = JSON.stringify(original ?? null);
      if (original !== undefined) failure = await sendAs(undefined, properties);
      const required = rejectsSchema(failure) ? await publishers.registry.schemaOf?.(topic) : undefined;
      return required === undefined ? failure : await sendAs(required, properties);
    } catch (error) {
      // Only lookups throw, and a failed lookup is never the fault of the message.
      return { kind: 'transient', error: toError(error), topic };
    }
  }
}

function rejectsSchema(failure: PublishFailure | undefined): boolean {
  return failure?.error instanceof PulseworkError && failure.error.code === 'SCHEMA_INCOMPATIBLE';
}
