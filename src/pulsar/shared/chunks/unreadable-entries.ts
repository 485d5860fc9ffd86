// Unreadable entries that a consumer leaves at the broker. They are logged, and no cumulative acknowledgement may cover them.
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import { TransportError } from '../../../core/base/errors.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Logger } from '../../../ports/logger.js';

/** The earliest entries are remembered; they also protect the later ones. */
const MAX_TRACKED_ENTRIES = 1_000;

export class UnreadableEntries {
  readonly #topic: string;
  readonly #logger: Logger | undefined;
  #count = 0;
  #unacknowledgedPositions: EntryPosition[] = [];
  /** Entries left before the broker started over. They count until the broker sends or passes them. */
  #awaitingRedelivery: EntryPosition[] = [];

  constructor(topic: string, logger: Logger | undefined) {
    this.#topic = topic;
    this.#logger = logger;
  }

  /** Logs only the 1st, the 10th, the 100th and so on, because a whole topic may be unreadable. */
  leaveUnacknowledged(position: EntryPosition, reason: string): void {
    if (this.#unacknowledgedPositions.length < MAX_TRACKED_ENTRIES) this.#unacknowledgedPositions.push(position);
    this.#count += 1;
    if (!/^10*$/.test(String(this.#count))) return;
    const count = `unreadable entries: ${this.#count} so far`;
    this.#logger?.error(
      `${this.describeEntry(position)} cannot be read and stays unacknowledged (${count}): ${reason}`,
    );
  }

  /** Warns of a chunked message that is still awaited. */
  warnIncomplete(position: EntryPosition, reason: string): void {
    this.#logger?.warn(`${this.describeEntry(position)} is part of an incomplete chunked message: ${reason}`);
  }

  /** The broker sends everything unacknowledged again. */
  onRewind(): void {
    this.#awaitingRedelivery = [...this.#unacknowledgedPositions, ...this.#awaitingRedelivery].slice(
      0,
      MAX_TRACKED_ENTRIES,
    );
    this.#unacknowledgedPositions = [];
  }

  onEntryReceived(position: EntryPosition): void {
    if (this.#awaitingRedelivery.length === 0) return;
    this.#awaitingRedelivery = this.#awaitingRedelivery.filter((entry) => comparePositions(entry, position) > 0);
  }

  /** These entries became part of a delivered message after all. */
  onEntriesAssembled(entries: readonly EntryPosition[]): void {
    this.#unacknowledgedPositions = this.#unacknowledgedPositions.filter(
      (left) => !entries.some((entry) => samePosition(left, entry)),
    );
  }

  /** @throws TransportError NOT_ALLOWED if acknowledging up to `id` would discard an unreadable entry. */
  checkCumulativeAck(id: EntryPosition): void {
    const isCovered = (entry: EntryPosition): boolean => comparePositions(entry, id) <= 0;
    const covered = this.#unacknowledgedPositions.find(isCovered) ?? this.#awaitingRedelivery.find(isCovered);
    if (covered === undefined) return;
    const text = `a cumulative acknowledgement would discard ${this.describeEntry(covered)}, which could not be read; acknowledge messages individually, or subscribe with "deliverUnreadable: true" to receive that entry`;
    throw new TransportError('NOT_ALLOWED', text, { retriable: false, sent: false });
  }

  describeEntry({ ledgerId, entryId }: EntryPosition): string {
    return `entry ${ledgerId}:${entryId} of ${this.#topic}`;
  }
}
