// Reads the trace that a message or a workflow belongs to.
import type { MessageProperties } from '../core/message/properties.js';

/** The W3C trace id. For a retry or dead letter, it is that of the original message. */
export function traceIdOf(context: MessageProperties | undefined): string | undefined {
  const traceparent = context?.['pulsework-origin-traceparent'] ?? context?.['traceparent'];
  return traceparent && /^[\da-f]{2}-([\da-f]{32})-/.exec(traceparent)?.[1];
}

/** The ids in a message's properties that logs and traces show. */
export function loggedIdsOf(properties: MessageProperties): string[] {
  const ids = [
    properties['pulsework-message-id'],
    properties['pulsework-correlation-id'],
    traceIdOf(properties),
    properties['traceparent']?.split('-')[1],
  ];
  return ids.filter((id) => id !== undefined);
}
