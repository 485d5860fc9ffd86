// Converts entry metadata or per-message batch metadata to message fields.
import type { EncodedMessage, MessageKey } from '../../../core/message/message.js';
import { NO_PROPERTIES, emptyProperties, type MessageProperties } from '../../../core/message/properties.js';
import type { KeyValue, SingleMessageMetadata } from './message-metadata.js';

type MessageFields = Pick<EncodedMessage, 'key' | 'orderingKey' | 'properties' | 'eventTimeMs'>;

export function messageFieldsOf(metadata: Partial<SingleMessageMetadata>): MessageFields {
  return {
    key: keyOf(metadata),
    orderingKey: copyBytes(metadata.orderingKey),
    properties: propertiesOf(metadata.properties),
    eventTimeMs: timestampUnlessZero(metadata.eventTime),
  };
}

export function keyOf(metadata: {
  readonly partitionKey?: string | undefined;
  readonly partitionKeyB64Encoded?: boolean | undefined;
  readonly nullPartitionKey?: boolean | undefined;
}): MessageKey | undefined {
  if (metadata.partitionKey === undefined || metadata.nullPartitionKey === true) return undefined;
  return metadata.partitionKeyB64Encoded === true
    ? Buffer.from(metadata.partitionKey, 'base64')
    : metadata.partitionKey;
}

/** 0 means not set. */
export function timestampUnlessZero(time: number | undefined): number | undefined {
  return time === undefined || time === 0 ? undefined : time;
}

/** The view would keep the whole read buffer in memory. */
export function copyBytes(bytes: Uint8Array | undefined): Uint8Array | undefined {
  return bytes === undefined ? undefined : Buffer.from(bytes);
}

/** The result has no prototype, because a name may be `__proto__`. The last duplicate wins, as in other clients. */
export function propertiesOf(list: readonly KeyValue[] | undefined): MessageProperties {
  if (list === undefined) return NO_PROPERTIES;
  const properties = emptyProperties();
  for (const { key, value } of list) properties[key] = value;
  return properties;
}
