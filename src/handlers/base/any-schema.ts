// Decides whether a consumer or reader tells the broker that it accepts any schema.
import type { Codec } from '../../core/message/codec.js';
import type { SubscriptionSpec } from '../../core/message/subscription-spec.js';

/**
 * A consumer that says nothing keeps others from registering a topic's first schema. A topic without a schema codec needs
 * that protection, because its handler could not restart after another service had registered a schema.
 * @param codecs those of all topics that the consumer reads.
 */
export function anySchemaOptionFor(codecs: readonly (Codec | undefined)[]): Pick<SubscriptionSpec, 'acceptsAnySchema'> {
  return codecs.every((codec) => codec?.pulsar !== undefined) ? { acceptsAnySchema: true } : {};
}
