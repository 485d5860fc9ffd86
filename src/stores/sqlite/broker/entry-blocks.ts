// Groups entries into rows. A row holds consecutive entries of one ledger.
import type { StoredEntry } from '../../../ports/broker-store.js';
import type { TopicState } from './broker-state.js';
import type { BrokerStatements, LedgerRow } from './broker-statements.js';
import { EntryWriter } from './entry-encoding.js';

/** Size at which a new row is started. */
const MAX_ENTRY_BLOCK_BYTES = 256 * 1024;

interface EntryBlock {
  readonly topic: TopicState;
  readonly ledger: LedgerRow;
  readonly firstEntryId: number;
  readonly writer: EntryWriter;
  nextEntryId: number;
}

export class EntryBlocks {
  readonly #blocks: EntryBlock[] = [];
  /** The latest block of each ledger. */
  readonly #latestBlockByLedger = new Map<LedgerRow, EntryBlock>();

  /** @returns The encoded size of the entry. */
  append(topic: TopicState, ledger: LedgerRow, entryId: number, entry: StoredEntry): number {
    let block = this.#latestBlockByLedger.get(ledger);
    if (block === undefined || block.nextEntryId !== entryId || block.writer.length >= MAX_ENTRY_BLOCK_BYTES) {
      block = { topic, ledger, firstEntryId: entryId, nextEntryId: entryId, writer: new EntryWriter() };
      this.#latestBlockByLedger.set(ledger, block);
      this.#blocks.push(block);
    }
    const before = block.writer.length;
    block.writer.add(entry);
    block.nextEntryId += 1;
    return block.writer.length - before;
  }

  write(sql: BrokerStatements): void {
    for (const { topic, ledger, firstEntryId, writer } of this.#blocks) {
      if (!topic.isDeleted) sql.putEntryBlock(ledger.number, firstEntryId, writer.bytes);
    }
  }
}
