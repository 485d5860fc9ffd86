// The cause that transports report when a broker stops delivering because too many messages are unacknowledged.
import { TransportError } from '../base/errors.js';

export type UnackedScope = 'consumer' | 'subscription';

/** @param setting the name of the limit on this kind of broker. */
export function unackedLimitError(scope: UnackedScope, topic: string, setting: string): TransportError {
  const text = `the broker stopped delivering from ${topic} because the ${scope} reached its limit of unacknowledged messages; fix the failing messages, move waiting retries to a retry topic ("retryTopic"), or raise ${setting}`;
  return new TransportError('BROKER_ERROR', text, { retriable: true });
}
