// Combines consecutive messages for one partition into an entry, so that tests see the effects of `batching`.
import { Alarm } from '../../core/base/async/timers.js';
import type { ProducerHandle } from '../broker/clients/producer-handle.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import type { ResolvedBatching } from '../../core/message/producer-options.js';
import type { Clock } from '../../ports/clock.js';

interface BatchedMessage {
  readonly producer: ProducerHandle;
  readonly message: EncodedMessage;
  readonly sequenceId: number;
  readonly resolve: (receipt: Promise<MessageId>) => void;
}

export class EmbeddedBatcher {
  readonly #options: ResolvedBatching;
  readonly #clock: Clock;
  readonly #onBatchSent: () => void;
  #messages: BatchedMessage[] = [];
  #batchBytes = 0;
  #highestSequenceId = -1;
  readonly #flushAlarm: Alarm;

  /** @param sent called after each entry is passed to the broker. */
  constructor(options: ResolvedBatching, clock: Clock, sent: () => void) {
    this.#options = options;
    this.#clock = clock;
    this.#flushAlarm = new Alarm(clock, () => this.flush());
    this.#onBatchSent = sent;
  }

  add(producer: ProducerHandle, original: EncodedMessage, sequenceId: number): Promise<MessageId> {
    return new Promise((resolve) => {
      const { maxBytes, maxMessages, maxDelayMs } = this.#options;
      const message = producer.copyOf(original, sequenceId);
      const member = { producer, message, sequenceId, resolve };
      // Delays and deduplication apply to whole entries.
      const isRepeat = sequenceId <= Math.max(this.#highestSequenceId, producer.lastSequenceId);
      const isAlone = isRepeat || message.deliverAtMs !== undefined;
      if (isAlone || this.#batchBytes + message.bytes > maxBytes || !this.#canJoinCurrentBatch(member)) this.flush();
      this.#highestSequenceId = Math.max(this.#highestSequenceId, sequenceId);
      this.#batchBytes += message.bytes;
      const size = this.#messages.push(member);
      if (isAlone || size >= maxMessages) this.flush();
      else if (size === 1 && maxDelayMs === 0) this.#clock.nextTurn(() => this.flush());
      else if (size === 1) this.#flushAlarm.set(maxDelayMs);
    });
  }

  flush(): void {
    const members = this.#messages;
    const [first] = members;
    if (first === undefined) return;
    this.#messages = [];
    this.#batchBytes = 0;
    this.#flushAlarm.cancel();
    const { producer, sequenceId } = first;
    if (members.length === 1) first.resolve(producer.publish(first.message, sequenceId));
    else {
      const messages = members.map(({ message }) => message);
      const receipts = producer.publishBatch(messages, sequenceId);
      for (const [index, { resolve }] of members.entries()) resolve(receipts.then((ids) => ids[index] as MessageId));
    }
    this.#onBatchSent();
  }

  #canJoinCurrentBatch({ producer, message, sequenceId }: BatchedMessage): boolean {
    const last = this.#messages.at(-1);
    if (last?.producer !== producer || last.sequenceId + 1 !== sequenceId) return false;
    return !this.#options.byKey || effectiveOrderingKey(last.message) === effectiveOrderingKey(message);
  }
}
