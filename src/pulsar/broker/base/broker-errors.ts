// Broker errors, with the wire client's error codes and Pulsar's messages.
import { TransportError } from '../../../core/base/errors.js';

export function notSupported(message: string): TransportError {
  return new TransportError('NOT_SUPPORTED', message, { retriable: false });
}

export function alreadyClosed(subject: string): TransportError {
  return new TransportError('ALREADY_CLOSED', `${subject} is closed`, { retriable: false });
}

export function topicNotFound(topic: string): TransportError {
  return new TransportError('TOPIC_NOT_FOUND', `topic "${topic}" does not exist`, { retriable: false });
}

/** Uses the same code as the wire transport does for Pulsar's SubscriptionNotFound. */
export function subscriptionNotFound(subscription: string, topic: string): TransportError {
  const text = `Subscription ${subscription} not found for topic ${topic}`;
  return new TransportError('TOPIC_NOT_FOUND', text, { retriable: false });
}

export function publishRefused(message: string): TransportError {
  return new TransportError('PUBLISH_REFUSED', message, { retriable: false });
}

export function topicTerminated(topic: string): TransportError {
  return new TransportError('TOPIC_TERMINATED', `topic "${topic}" was already terminated`, { retriable: false });
}

/** Uses Pulsar's error text (T-19). */
export function transactionsDisabled(): TransportError {
  return new TransportError('NOT_ALLOWED', "Server don't support transaction ack!", { retriable: false });
}

/** A connected client must disconnect first. */
export function inUseError(message: string): TransportError {
  return new TransportError('NOT_ALLOWED', message, { retriable: true });
}

export function producerBusy(message: string): TransportError {
  return new TransportError('PRODUCER_BUSY', message, { retriable: true });
}

export function producerFenced(message: string): TransportError {
  return new TransportError('PRODUCER_FENCED', message, { retriable: false });
}
