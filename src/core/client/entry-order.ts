// Compares entry positions within one topic or partition.
import type { EntryPosition } from '../message/message-id.js';

export function samePosition(a: EntryPosition, b: EntryPosition): boolean {
  return a.ledgerId === b.ledgerId && a.entryId === b.entryId;
}

/** Negative when `a` comes first. */
export function comparePositions(a: Omit<EntryPosition, 'partition'>, b: Omit<EntryPosition, 'partition'>): number {
  return a.ledgerId - b.ledgerId || a.entryId - b.entryId;
}

/** A map key for an entry. Ledger ids are unique in a cluster. */
export function positionKey({ ledgerId, entryId, partition }: EntryPosition): string {
  return `${ledgerId}:${entryId}:${partition}`;
}
