// A received message, with the details of its retry letter if it came from a retry topic.
import type { MessageWithOrigin } from '../../core/message/origin.js';
import type { RetryLetter } from '../../core/outcome/retry-letter.js';

/** A message as it arrives at the runtime; with `letter`, its properties are those of the original. */
export interface ArrivedMessage extends MessageWithOrigin {
  readonly letter?: RetryLetter | undefined;
}
