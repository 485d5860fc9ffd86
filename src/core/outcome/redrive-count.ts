// The property that counts how often a message was redriven from a dead letter topic.
import type { MessageProperties } from '../message/properties.js';

export const REDRIVE_COUNT_PROPERTY = 'pulsework-redrives';

/** Returns 0 if the property is missing or invalid. */
export function readRedriveCount(properties: MessageProperties): number {
  const text = properties[REDRIVE_COUNT_PROPERTY];
  return text !== undefined && /^\d{1,9}$/.test(text) ? Number(text) : 0;
}
