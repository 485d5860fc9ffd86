// Limits that keep one event from overflowing the stack or exhausting a store.
import type { EventMessage } from './event-message.js';
import { jsonBytesAtMost } from './json-size-bound.js';

const MAX_NESTING_DEPTH = 512;
/** Above the default limit of a broker, which a compressed or chunked message can exceed. */
const MAX_EVENT_BYTES = 16 * 1024 * 1024;
/** Ids appear in message ids, log lines and URLs. */
const MAX_NEW_WORKFLOW_ID_BYTES = 4 * 1024;
/** The id of a child may contain that of its parent, and an existing workflow may be older than the limit. */
const MAX_CHILD_OR_EXISTING_ID_BYTES = 64 * 1024;
/** Attributes are indexed, and each change writes all of them. */
const MAX_ATTRIBUTES_BYTES = 64 * 1024;

export function describeIdLimitViolation(id: string, maxBytes: number = MAX_NEW_WORKFLOW_ID_BYTES): string | undefined {
  const bytes = Buffer.byteLength(id);
  return bytes > maxBytes
    ? `the id has ${bytes} bytes, and the limit is ${maxBytes}; use a hash of the value`
    : undefined;
}

export function describeAttributesLimitViolation(attributes: object | undefined): string | undefined {
  const bytes = jsonBytesOf(attributes);
  if (bytes <= MAX_ATTRIBUTES_BYTES) return undefined;
  return `the attributes have ${bytes} bytes, and the limit is ${MAX_ATTRIBUTES_BYTES}; keep large values in the input`;
}

/** Describes the limit that an event exceeds, if any. */
export function describeLimitViolation(event: EventMessage): string | undefined {
  const start = event.kind === 'start' ? event : undefined;
  const maxIdBytes =
    start !== undefined && start.parent === undefined ? MAX_NEW_WORKFLOW_ID_BYTES : MAX_CHILD_OR_EXISTING_ID_BYTES;
  const problem = describeIdLimitViolation(event.id, maxIdBytes) ?? describeAttributesLimitViolation(start?.attributes);
  if (problem !== undefined) return problem;
  if (jsonBytesAtMost(event, MAX_NESTING_DEPTH, MAX_EVENT_BYTES) <= MAX_EVENT_BYTES) return undefined;
  if (exceedsDepth(event, MAX_NESTING_DEPTH)) {
    return `the event is nested more than ${MAX_NESTING_DEPTH} levels deep; flatten the value`;
  }
  const bytes = jsonBytesOf(event);
  if (bytes <= MAX_EVENT_BYTES) return undefined;
  return `the event has ${bytes} bytes, and the limit is ${MAX_EVENT_BYTES}; store the value elsewhere and send a reference`;
}

export function jsonBytesOf(value: unknown): number {
  return value === undefined ? 0 : Buffer.byteLength(JSON.stringify(value));
}

function exceedsDepth(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((part) => exceedsDepth(part, levels - 1));
}
