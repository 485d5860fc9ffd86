// Reads and deletes the stream batches of a workflow. They are written with its journal entries.
import type { StoredStreamBatch, WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import type { StoreCalls } from '../store-calls.js';

const MAX_PAGE_BATCHES = 100;
/** Each reader holds one page. */
const MAX_PAGE_BYTES = 256 * 1_024;

export interface StreamPage {
  readonly batches: readonly StoredStreamBatch[];
  /** Further batches may follow. */
  readonly isFull: boolean;
}

export class Streams {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  readPage(key: WorkflowKey, fromSeq: number): Promise<StreamPage> {
    const range = { fromSeq, limit: MAX_PAGE_BATCHES, maxBytes: MAX_PAGE_BYTES };
    return this.#calls.read('reading a workflow stream', async ({ store }) => {
      const batches = await store.readStream(key, range);
      return { batches, isFull: batches.length === range.limit || batches.at(-1)?.fillsPage === true };
    });
  }

  deleteBefore(key: WorkflowKey, seq: number): Promise<void> {
    return this.#calls.write('deleting expired stream chunks', ({ store }) => store.trimStream(key, seq));
  }
}
