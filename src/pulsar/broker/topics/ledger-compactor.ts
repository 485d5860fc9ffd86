// Releases acknowledged entries that trimming cannot reach, because an older message is still unacknowledged. Pulsar
// keeps them on disk, but this broker would keep them in memory. Nothing is released before a ledger's worth of
// acknowledgements, so small topics behave like Pulsar's.
import { PositionSet } from '../base/position-set.js';
import type { Cursor } from '../log/cursor.js';
import type { Ledger, TopicLog } from '../log/topic-log.js';

/** A ledger is checked again after acknowledgements for this share of its entries, which keeps their cost constant. */
const SHARE_BETWEEN_CHECKS = 1 / 8;
/** A ledger is compacted when at most this share of its entries is needed, which bounds the copying. */
const MAX_NEEDED_SHARE = 1 / 4;

export interface CompactedTopic {
  readonly log: TopicLog;
  readonly subscriptions: ReadonlyMap<string, { readonly cursor: Cursor }>;
  /** Removes all entries of the ledger except those at the `needed` positions. */
  compact(ledger: Ledger, needed: ReadonlySet<number>): void;
}

export class LedgerCompactor {
  readonly #topic: CompactedTopic;
  /** The first position of each ledger that is due for a check. */
  readonly #dueLedgers = new PositionSet();
  /** The acknowledgements since the last pass, measured in full ledgers. */
  #acknowledgedLedgers = 0;

  constructor(topic: CompactedTopic) {
    this.#topic = topic;
  }

  /** Call after a subscription stopped needing this inclusive range, and after trimming. */
  onAcknowledged(from: number, to: number): void {
    const { log } = this.#topic;
    for (let position = Math.max(from, log.first); position <= to;) {
      const ledger = log.ledgerOf(position);
      if (ledger === undefined) break;
      const next = Math.min(to + 1, ledger.first + ledger.size);
      if (ledger.keptCount > 0) this.#count(ledger, Math.min(next - position, ledger.keptCount));
      position = next;
    }
    if (this.#acknowledgedLedgers >= 1) this.#compactDueLedgers();
  }

  #count(ledger: Ledger, acks: number): void {
    this.#acknowledgedLedgers += (acks / ledger.keptCount) * this.#topic.log.fullnessOf(ledger);
    ledger.acksSinceCheck += acks;
    if (ledger.acksSinceCheck >= ledger.keptCount * SHARE_BETWEEN_CHECKS) this.#dueLedgers.add(ledger.first);
  }

  /** Skips a ledger until every subscription has acknowledged a later one, because it will usually be trimmed. */
  #compactDueLedgers(): void {
    const { log, subscriptions } = this.#topic;
    const cursors = [...subscriptions.values()].map(({ cursor }) => cursor);
    this.#acknowledgedLedgers = 0;
    this.#dueLedgers.removeRange(0, log.first - 1);
    if (cursors.length === 0) return;
    const reached = cursors.reduce((least, cursor) => Math.min(least, cursor.furthestAcked), log.end - 1);
    for (const first of this.#dueLedgers) {
      const ledger = log.ledgerOf(first);
      if (ledger === undefined || first + ledger.size > reached) return;
      this.#dueLedgers.delete(first);
      ledger.acksSinceCheck = 0;
      const needed = neededPositionsIfFew(ledger, cursors);
      if (needed !== undefined) this.#topic.compact(ledger, needed);
    }
  }
}

function neededPositionsIfFew(ledger: Ledger, cursors: readonly Cursor[]): ReadonlySet<number> | undefined {
  const { first, size, entries, keptCount } = ledger;
  const needed = new Set<number>();
  for (const cursor of cursors) {
    for (
      let position = cursor.nextUnacked(first);
      position < first + size;
      position = cursor.nextUnacked(position + 1)
    ) {
      if (entries[position - first] !== undefined) needed.add(position);
      if (needed.size > keptCount * MAX_NEEDED_SHARE) return undefined;
    }
  }
  return needed;
}
