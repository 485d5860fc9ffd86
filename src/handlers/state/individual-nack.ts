// The rule for which messages a nack can bring back on their own. All others wait in memory.
import type { MessageId } from '../../core/message/message-id.js';
import { isNonPersistent } from './non-persistent-messages.js';

/** A nack redelivers the whole of a producer batch, possibly to another worker, and nothing from a non-persistent topic. */
export function canBeNackedIndividually(id: MessageId): boolean {
  return id.batchSize <= 1 && !isNonPersistent(id);
}
