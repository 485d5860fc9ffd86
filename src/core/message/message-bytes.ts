// Estimates message size, including telemetry and protocol overhead, so that the broker accepts any message that fits.
import type { EncodedMessage, MessageKey } from './message.js';
import { utf8Length } from '../base/text.js';

/** Allowance for names, timestamps, protocol fields and a trace context. */
const MESSAGE_OVERHEAD_BYTES = 512;
/** Protocol overhead per property. */
const PER_PROPERTY_OVERHEAD_BYTES = 8;

type MeasurableMessage = Pick<EncodedMessage, 'payload' | 'key' | 'orderingKey' | 'properties'>;

export function estimateMessageBytes(message: MeasurableMessage): number {
  const properties = Object.entries(message.properties);
  return bytesWithoutProperties(message) + properties.reduce((sum, [name, text]) => sum + propertyBytes(name, text), 0);
}

export function bytesWithoutProperties({ payload, key, orderingKey }: Omit<MeasurableMessage, 'properties'>): number {
  return (payload?.length ?? 0) + keyBytes(key) + keyBytes(orderingKey) + MESSAGE_OVERHEAD_BYTES;
}

export function propertyBytes(name: string, text: string): number {
  return utf8Length(name) + utf8Length(text) + PER_PROPERTY_OVERHEAD_BYTES;
}

function keyBytes(key: MessageKey | undefined): number {
  if (key === undefined) return 0;
  return typeof key === 'string' ? utf8Length(key) : key.length;
}
