// The broker store's in-memory index of topics, row ids and cursors, and the code that loads the file on open.
import type { StoredBroker, StoredEntry, StoredLedger, StoredTopic } from '../../../ports/broker-store.js';
import { PulseworkError } from '../../../core/base/errors.js';
import { decodeName, type BrokerStatements, type LedgerRow } from './broker-statements.js';
import { StringPool, decodeEntryBlock } from './entry-encoding.js';
import { CursorState } from './cursor-state.js';

export class TopicState {
  readonly rowId: number;
  readonly name: string;
  readonly cursors = new Map<string, CursorState>();
  /** Sorted by id. */
  ledgers: LedgerRow[] = [];
  isTerminated = false;
  isDeleted = false;

  constructor(id: number, name: string) {
    this.rowId = id;
    this.name = name;
  }
}

export interface BrokerState {
  readonly topics: Map<string, TopicState>;
  lastTopicRowId: number;
  lastCursorRowId: number;
  lastLedgerRowNumber: number;
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN if a row cannot be decoded */
export function loadBrokerState(
  name: string,
  sql: BrokerStatements,
): { readonly kept: BrokerState; readonly stored: StoredBroker } {
  try {
    const kept = readTopics(sql);
    return { kept, stored: loadStoredBroker(kept, sql) };
  } catch (error) {
    if (!(error instanceof RangeError || error instanceof SyntaxError)) throw error;
    const text = `store "${name}": its data cannot be read (${error.message}); restore the file from a backup, or move it away to start with an empty store`;
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', text, { cause: error });
  }
}

function readTopics(sql: BrokerStatements): BrokerState {
  const topics = new Map<number, TopicState>();
  for (const row of sql.readTopicRows()) {
    const topic = new TopicState(Number(row['id']), String(row['name']));
    topic.isTerminated = row['is_terminated'] === 1;
    topics.set(topic.rowId, topic);
  }
  const ledgers = sql.readLedgerRows();
  for (const ledger of ledgers) topics.get(ledger.topic)?.ledgers.push(ledger);
  const cursors = readCursors(sql, topics);
  return {
    topics: new Map([...topics.values()].map((topic) => [topic.name, topic])),
    lastTopicRowId: maxOrZero(topics.keys()),
    lastCursorRowId: maxOrZero(cursors.keys()),
    lastLedgerRowNumber: maxOrZero(ledgers.map(({ number }) => number)),
  };
}

function readCursors(sql: BrokerStatements, topics: ReadonlyMap<number, TopicState>): ReadonlyMap<number, CursorState> {
  const cursors = new Map<number, CursorState>();
  for (const row of sql.readCursorRows()) {
    const place = { ledgerId: Number(row['ledger']), entryId: Number(row['entry']) };
    const cursor = new CursorState(Number(row['id']), decodeName(row['name']), place);
    cursors.set(cursor.rowId, cursor);
    topics.get(Number(row['topic']))?.cursors.set(cursor.name, cursor);
  }
  for (const [kind, rows] of [['page', sql.readAckBitmapPages()] as const, ['part', sql.readBatchAcks()] as const]) {
    for (const row of rows) {
      cursors
        .get(Number(row['cursor']))
        ?.addLoadedBitmap(
          kind,
          Number(row['ledger']),
          Number(row['number']),
          new Uint8Array(row['bits'] as Uint8Array),
        );
    }
  }
  return cursors;
}

function loadStoredBroker({ topics }: BrokerState, sql: BrokerStatements): StoredBroker {
  const sequences = new Map<number, Map<string, number>>();
  for (const row of sql.readProducerSequenceIds()) {
    const topic = Number(row['topic']);
    const own = sequences.get(topic) ?? new Map<string, number>();
    sequences.set(topic, own.set(decodeName(row['producer']), Number(row['sequence'])));
  }
  const names = new StringPool();
  return {
    lastLedgerId: sql.readLastLedgerId(),
    partitions: new Map(sql.readPartitionCounts().map((row) => [String(row['topic']), Number(row['partitions'])])),
    topics: [...topics.values()].map((topic) =>
      loadStoredTopic(topic, sql, names, sequences.get(topic.rowId) ?? new Map()),
    ),
  };
}

function loadStoredTopic(
  { name, isTerminated, ledgers, cursors }: TopicState,
  sql: BrokerStatements,
  names: StringPool,
  sequenceIds: ReadonlyMap<string, number>,
): StoredTopic {
  return {
    name,
    isTerminated,
    sequenceIds,
    ledgers: ledgers.map((ledger) => loadStoredLedger(ledger, sql, names)).filter(({ entries }) => entries.length > 0),
    subscriptions: [...cursors.values()].map((cursor) => ({
      name: cursor.name,
      ledgerId: cursor.ledgerId,
      entryId: cursor.entryId,
      acknowledged: cursor.ackedPositions(),
      parts: cursor.batchAcks(),
    })),
  };
}

function loadStoredLedger({ number, id }: LedgerRow, sql: BrokerStatements, names: StringPool): StoredLedger {
  const entries: (StoredEntry | undefined)[] = [];
  for (const { firstEntryId, bytes } of sql.readEntryBlocks(number)) {
    while (entries.length < firstEntryId) entries.push(undefined);
    for (const entry of decodeEntryBlock(bytes, names)) entries.push(entry);
  }
  return { id, entries };
}

function maxOrZero(numbers: Iterable<number>): number {
  let last = 0;
  for (const number of numbers) last = Math.max(last, number);
  return last;
}
