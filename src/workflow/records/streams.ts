// Reads the stream batches of a workflow. They are written with its journal entries.
import type { StoredStreamBatch, StreamRange, WorkflowKey } from '../../ports/workflow-store.js';
import type { StoreCalls } from './store-calls.js';

export class Streams {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** A store without streams has no batches. */
  read(key: WorkflowKey, range: StreamRange): Promise<readonly StoredStreamBatch[]> {
    return this.#calls.read('reading a workflow stream', async ({ store }) => store.readStream?.(key, range) ?? []);
  }
}
