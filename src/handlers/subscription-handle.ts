// Operator controls for one subscription.
import type { MessageKey } from '../core/message/message.js';
import type { BlockedKey, SubscriptionHealth } from '../ports/runtime-view.js';

export interface SubscriptionHandle {
  /** Stops receiving messages and starting handlers until `resume()`. Running handlers continue. */
  pause(): void;
  resume(): void;
  /** Lists the keys that `onDeadLetter: 'block-key'` or a timed-out handler has blocked in this process. */
  blockedKeys(): readonly BlockedKey[];
  /**
   * Retries the message that blocks `key`, with its attempt count reset. If a timed-out handler blocks the key, stops
   * waiting for that handler.
   * @param key a key from `blockedKeys()`.
   * @returns false if the key is not blocked.
   * @throws ConfigurationError for an invalid key.
   */
  release(key: MessageKey): boolean;
  /**
   * Applies the `deadLetter` option to the message that blocks `key`, then unblocks the key.
   * @param key a key from `blockedKeys()`.
   * @returns false if no failed message blocks the key. Use `release` for a key that waits for a timed-out handler.
   * @throws ConfigurationError for an invalid key.
   */
  skip(key: MessageKey): boolean;
  health(): SubscriptionHealth;
}
