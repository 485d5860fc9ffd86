// Looks up the keys or partitions that `onDeadLetter: 'block-key'` has blocked.
import { ConfigurationError, describeValue } from '../../core/base/errors.js';
import type { MessageKey } from '../../core/message/message.js';
import { formatMessageId } from '../../core/message/message-id.js';
import { orderKeyOf } from '../../core/message/message-key.js';
import type { BlockedKey } from '../../ports/runtime-view.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { KeptDeliveries } from './kept-deliveries.js';
import type { Lanes } from './lanes.js';

export class BlockedKeys {
  readonly #lanes: Lanes | undefined;
  readonly #kept: KeptDeliveries;

  constructor(lanes: Lanes | undefined, kept: KeptDeliveries) {
    this.#lanes = lanes;
    this.#kept = kept;
  }

  list(): readonly BlockedKey[] {
    return this.#blocked().flatMap((record) => {
      const { message, blockedBy } = record;
      const key = this.#lanes?.byPartition === true ? message.id.topic : (message.orderingKey ?? message.key);
      if (blockedBy === undefined || key === undefined) return [];
      const { cause, failure } = blockedBy;
      const [topic, messageId] = [message.id.topic, formatMessageId(message.id)];
      return { key, topic, messageId, cause, reason: failure.reason, waiting: this.#lanes?.waitingBehind(record) ?? 0 };
    });
  }

  /** Removes and returns the message that blocks `key`, if any. @throws ConfigurationError for an invalid key. */
  take(key: MessageKey): DeliveryRecord | undefined {
    if (typeof key !== 'string' && !((key as unknown) instanceof Uint8Array))
      throw new ConfigurationError([`"key" must be a string or a Uint8Array, got ${describeValue(key)}`]);
    const wanted = this.#lanes?.byPartition === true ? key : orderKeyOf({ key });
    const record = this.#blocked().find((blocked) => this.#lanes?.keyOf(blocked) === wanted);
    if (record !== undefined) this.#kept.remove(record);
    return record;
  }

  /** A message without a key never blocks a key. */
  #blocked(): readonly DeliveryRecord[] {
    return this.#kept.blocked.filter((record) => this.#lanes?.keyOf(record) !== undefined);
  }
}
