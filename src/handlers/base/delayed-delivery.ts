// Decides whether the broker or the worker delays a message, and reads and writes its delivery time (Y-20 to Y-26).
import { DELIVER_AT_PROPERTY } from '../../core/message/deliver-at.js';
import type { DelayedDelivery } from '../../core/handler/handler-definition.js';
import type { EncodedMessage, ReceivedMessage } from '../../core/message/message.js';
import { copyProperties } from '../../core/message/properties.js';
import { supportsIndividualRedelivery, type SubscriptionType } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic } from '../../core/message/topic-name.js';
import type { Capability } from '../../ports/transport.js';

/** Brokers delay on Shared and Key_Shared only (Y-02). */
export function shouldDelayInClient(
  choice: DelayedDelivery,
  type: SubscriptionType,
  capabilities: ReadonlySet<Capability>,
): boolean {
  if (choice !== 'auto') return choice === 'client';
  return !supportsIndividualRedelivery(type) || !capabilities.has('delayed-delivery');
}

/**
 * The delivery time of a message that the broker was expected to delay, or 0. By default, Pulsar releases such a message
 * up to one second early.
 */
export function brokerDeliverAtMsOf({ deliverAtMs, id }: ReceivedMessage, type: SubscriptionType): number {
  return deliverAtMs !== undefined && supportsIndividualRedelivery(type) && !isNonPersistentTopic(id.topic)
    ? deliverAtMs
    : 0;
}

/** The message as it is published over a transport that cannot set the time by itself. */
export function withDeliverAtProperty(message: EncodedMessage, capabilities: ReadonlySet<Capability>): EncodedMessage {
  if (message.deliverAtMs === undefined || capabilities.has('delayed-delivery')) return message;
  const properties = copyProperties(message.properties);
  properties[DELIVER_AT_PROPERTY] = String(message.deliverAtMs);
  return { ...message, properties };
}
