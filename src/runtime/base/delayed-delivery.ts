// Decides whether the broker or the worker delays a message, and reads and writes its delivery time (Y-20 to Y-26).
import type { DelayedDelivery } from '../../core/handler/handler-definition.js';
import type { EncodedMessage, ReceivedMessage } from '../../core/message/message.js';
import { copyProperties } from '../../core/message/properties.js';
import { redeliversSingly, type SubscriptionType } from '../../core/message/subscription-spec.js';
import type { Capability } from '../../ports/transport.js';

/** Carries the time where a transport cannot set it, epoch milliseconds. */
const DELIVER_AT = 'pulsework-deliver-at';

/** Brokers delay on Shared and Key_Shared only (Y-02). */
export function delaysInClient(
  choice: DelayedDelivery,
  type: SubscriptionType,
  capabilities: ReadonlySet<Capability>,
): boolean {
  if (choice !== 'auto') return choice === 'client';
  return !redeliversSingly(type) || !capabilities.has('delayed-delivery');
}

/** The delivery time in epoch milliseconds, or 0 if the message has none. */
export function deliverAtMsOf({ deliverAtMs, properties }: EncodedMessage): number {
  if (deliverAtMs !== undefined) return deliverAtMs;
  const written = properties[DELIVER_AT];
  return written !== undefined && /^\d{1,15}$/.test(written) ? Number(written) : 0;
}

/**
 * The delivery time of a message that the broker was expected to delay, or 0. By default, Pulsar releases such a message
 * up to one second early.
 */
export function brokerDeliverAtMsOf({ deliverAtMs, id }: ReceivedMessage, type: SubscriptionType): number {
  return deliverAtMs !== undefined && redeliversSingly(type) && !id.topic.startsWith('non-persistent:')
    ? deliverAtMs
    : 0;
}

/** The message as it is published over a transport that cannot set the time by itself. */
export function withDeliverAt(message: EncodedMessage, capabilities: ReadonlySet<Capability>): EncodedMessage {
  if (message.deliverAtMs === undefined || capabilities.has('delayed-delivery')) return message;
  const properties = copyProperties(message.properties);
  properties[DELIVER_AT] = String(message.deliverAtMs);
  return { ...message, properties };
}
