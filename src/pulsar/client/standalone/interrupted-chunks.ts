// Remembers where a reader's unread chunked messages began when it lost its connection. Other producers' messages can lie
// between the chunks, so a reader that resumed at the last message it returned would miss the first chunks.
import { comparePositions } from '../../../core/client/entry-order.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../core/message/message.js';

export class InterruptedChunks {
  /** `connection` is the last one that lost a chunk. */
  readonly #oldestByTopic = new Map<string, { readonly entry: EntryPosition; readonly connection: number }>();

  /** Returns `entry`, or the topic's oldest lost chunk if that is earlier. */
  resumePosition(topic: string, entry: EntryPosition): EntryPosition {
    const oldest = this.#oldestByTopic.get(topic)?.entry;
    return oldest !== undefined && comparePositions(oldest, entry) < 0 ? oldest : entry;
  }

  recordLost(topic: string, connection: number, chunks: readonly EntryPosition[]): void {
    for (const chunk of chunks) {
      this.#oldestByTopic.set(topic, { entry: this.resumePosition(topic, chunk), connection });
    }
  }

  /** A new message from a later connection shows that the earlier chunks have arrived again. */
  recordRead({ id, connection }: ReceivedMessage): void {
    if (connection > (this.#oldestByTopic.get(id.topic)?.connection ?? Infinity)) this.#oldestByTopic.delete(id.topic);
  }

  dropped(messages: readonly ReceivedMessage[]): void {
    for (const { id, connection } of messages) {
      if (id.firstChunk !== undefined) this.recordLost(id.topic, connection, [id.firstChunk]);
    }
  }
}
