// Remembers the messages that the broker rejected, so that `idempotent` does not replay them on every attempt.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { sha256 } from '../../system/sha256.js';

const MAX_REMEMBERED_MESSAGES = 10_000;

export class RejectedMessages {
  /** By message id. Each attempt of a handler uses the same id, possibly for other content. */
  readonly #hashesById: LRUCache<string, Set<string>> = countedCache(MAX_REMEMBERED_MESSAGES);

  add(message: EncodedMessage): void {
    const id = message.properties[MESSAGE_ID_PROPERTY];
    if (id === undefined) return;
    this.#hashesById.set(id, (this.#hashesById.get(id) ?? new Set<string>()).add(hashOf(message)));
  }

  /** Call when a message is stored, because the broker's limits can change. */
  delete(message: EncodedMessage): void {
    if (this.#hashesById.size > 0) this.#hashesOf(message)?.delete(hashOf(message));
  }

  has(message: EncodedMessage): boolean {
    return this.#hashesOf(message)?.has(hashOf(message)) === true;
  }

  #hashesOf({ properties }: EncodedMessage): Set<string> | undefined {
    return this.#hashesById.get(properties[MESSAGE_ID_PROPERTY] ?? '');
  }
}

function hashOf({ payload, deliverAtMs }: EncodedMessage): string {
  return sha256([`${String(deliverAtMs)} `, payload ?? '']);
}
