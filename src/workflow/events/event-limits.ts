// Limits that keep one event from overflowing the stack or exhausting a store.
import type { EventMessage } from './event-message.js';

const MAX_DEPTH = 512;
/** Above the default limit of a broker, which a compressed or chunked message can exceed. */
const MAX_BYTES = 16 * 1024 * 1024;

/** Describes the limit that an event exceeds, if any. */
export function exceededLimit(event: EventMessage): string | undefined {
  if (isDeeper(event, MAX_DEPTH)) return `the event is nested more than ${MAX_DEPTH} levels deep; flatten the value`;
  const bytes = eventBytes(event);
  if (bytes <= MAX_BYTES) return undefined;
  return `the event has ${bytes} bytes, and the limit is ${MAX_BYTES}; store the value elsewhere and send a reference`;
}

export function eventBytes(event: EventMessage): number {
  return Buffer.byteLength(JSON.stringify(event));
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((part) => isDeeper(part, levels - 1));
}
