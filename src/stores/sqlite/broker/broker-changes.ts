// Applies broker changes other than entries and acknowledgements: in memory now, on disk with the next commit.
import type { BrokerChange } from '../../../ports/broker-store.js';
import type { PendingChanges } from './commit-group.js';
import { TopicState, type BrokerState } from './broker-state.js';
import { CursorState, type EntryPosition } from './cursor-state.js';

/** Ignores changes to unknown topics. */
export function applyChange(change: BrokerChange, kept: BrokerState, unwritten: PendingChanges): void {
  if (change.kind === 'partitions') {
    const { topic: name, partitions } = change;
    unwritten.changes.push((sql) => sql.putPartitions(name, partitions));
    return;
  }
  const topic = kept.topics.get(change.topic);
  if (topic !== undefined) changeTopic(topic, change, kept, unwritten);
  if (change.kind === 'topic-created') createTopic(change.topic, kept, unwritten);
}

function changeTopic(
  topic: TopicState,
  change: Exclude<BrokerChange, { readonly kind: 'partitions' }>,
  kept: BrokerState,
  unwritten: PendingChanges,
): void {
  switch (change.kind) {
    case 'topic-created':
    case 'topic-deleted':
      deleteTopic(topic, kept, unwritten);
      return;
    case 'topic-terminated':
      unwritten.changes.push((sql) => sql.putTopic(topic.id, topic.name, true));
      return;
    case 'cursor':
      setCursor(topic, change.subscription, change, kept, unwritten);
      return;
    case 'subscription-deleted':
      deleteCursor(topic, change.subscription, unwritten);
      return;
    case 'trimmed':
      trim(topic, change.firstLedgerId, unwritten);
      return;
    case 'producer-forgotten': {
      const { producerName } = change;
      unwritten.changes.push((sql) => sql.deleteSequence(topic.id, producerName));
    }
  }
}

function createTopic(name: string, kept: BrokerState, unwritten: PendingChanges): void {
  kept.lastTopic += 1;
  const topic = new TopicState(kept.lastTopic, name);
  kept.topics.set(name, topic);
  unwritten.changes.push((sql) => sql.putTopic(topic.id, name, false));
}

function deleteTopic(topic: TopicState, kept: BrokerState, unwritten: PendingChanges): void {
  topic.isDropped = true;
  kept.topics.delete(topic.name);
  for (const name of [...topic.cursors.keys()]) deleteCursor(topic, name, unwritten);
  trim(topic, Infinity, unwritten);
  unwritten.changes.push((sql) => sql.deleteTopic(topic.id));
}

function setCursor(
  topic: TopicState,
  name: string,
  place: EntryPosition,
  kept: BrokerState,
  unwritten: PendingChanges,
): void {
  const known = topic.cursors.get(name);
  known?.set(place);
  const cursor = known ?? new CursorState((kept.lastCursor += 1), name, place);
  topic.cursors.set(name, cursor);
  unwritten.changes.push((sql) => {
    sql.putCursor(topic.id, cursor);
    sql.deleteAcked(cursor.id, Infinity);
  });
}

function deleteCursor(topic: TopicState, name: string, unwritten: PendingChanges): void {
  const cursor = topic.cursors.get(name);
  if (cursor === undefined) return;
  cursor.delete();
  topic.cursors.delete(name);
  unwritten.changes.push((sql) => sql.deleteCursor(cursor.id));
}

function trim(topic: TopicState, firstLedgerId: number, unwritten: PendingChanges): void {
  const trimmed = topic.ledgers.filter(({ id }) => id < firstLedgerId);
  if (trimmed.length === 0) return;
  topic.ledgers = topic.ledgers.filter(({ id }) => id >= firstLedgerId);
  const cursors = [...topic.cursors.values()];
  for (const cursor of cursors) cursor.trim(firstLedgerId);
  unwritten.freesPages = true;
  unwritten.changes.push((sql) => {
    for (const { number } of trimmed) sql.deleteLedger(number);
    for (const { id } of cursors) sql.deleteAcked(id, firstLedgerId);
  });
}
