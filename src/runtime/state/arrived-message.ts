// A received message, with the details of its retry letter if it came from a retry topic.
import type { ReceivedMessage } from '../../core/message/message.js';
import type { RetryLetter } from '../../core/outcome/retry-letter.js';

/** A message as it arrives at the runtime; with `letter`, its properties are those of the original. */
export interface ArrivedMessage extends ReceivedMessage {
  readonly letter?: RetryLetter | undefined;
}
