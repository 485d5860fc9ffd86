// Reads the trace that a message or a workflow belongs to.
import { CORRELATION_ID_PROPERTY, MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import { ORIGIN_TRACEPARENT_PROPERTY } from '../../core/message/origin.js';
import type { MessageProperties } from '../../core/message/properties.js';

/** The W3C trace id. For a retry or dead letter, it is that of the original message. */
export function traceIdOf(context: MessageProperties | undefined): string | undefined {
  const traceparent = context?.[ORIGIN_TRACEPARENT_PROPERTY] ?? context?.['traceparent'];
  return traceparent && /^[\da-f]{2}-([\da-f]{32})-/.exec(traceparent)?.[1];
}

/** The ids in a message's properties that logs and traces show. */
export function loggedIdsOf(properties: MessageProperties): string[] {
  const ids = [
    properties[MESSAGE_ID_PROPERTY],
    properties[CORRELATION_ID_PROPERTY],
    traceIdOf(properties),
    properties['traceparent']?.split('-')[1],
  ];
  return ids.filter((id) => id !== undefined);
}
