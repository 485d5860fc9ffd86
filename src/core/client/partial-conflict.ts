// The error of a transactional acknowledgement that the broker accepted for some entries and rejected for others.
import { TransportError } from '../base/errors.js';
import type { EntryPosition, MessageId } from '../message/message-id.js';

/** The transaction holds the entries that were not rejected, so its abort redelivers them. */
export class PartialConflictError extends TransportError {
  readonly #rejectedEntries: ReadonlySet<string>;

  constructor(conflict: Error, rejectedEntries: readonly Pick<EntryPosition, 'ledgerId' | 'entryId'>[]) {
    super('TRANSACTION_CONFLICT', conflict.message, { retriable: false, cause: conflict.cause });
    this.#rejectedEntries = new Set(rejectedEntries.map(entryKey));
  }

  wasRejected(id: MessageId): boolean {
    return this.#rejectedEntries.has(entryKey(id));
  }
}

/** Identifies an entry within its topic or partition. */
export function entryKey({ ledgerId, entryId }: Pick<EntryPosition, 'ledgerId' | 'entryId'>): string {
  return `${ledgerId}:${entryId}`;
}
