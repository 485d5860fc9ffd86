// Reads the chunks that the steps of earlier runs have written, for a retry or fork that keeps their results.
import type { EarlierChunks } from '../../../core/records/workflow-journal.js';
import { STREAM_PAGE_SIZE, itemsOf, sourceOf, type StreamItem } from '../../events/stream-items.js';
import type { Lease } from '../leased/lease.js';

export class KeptChunks {
  readonly #earlier: readonly EarlierChunks[];
  readonly #lease: Lease;
  /** Each run is read once. */
  readonly #chunksByRun: Map<string, Map<string, StreamItem[]>> = new Map();

  constructor(earlier: readonly EarlierChunks[], lease: Lease) {
    this.#earlier = earlier;
    this.#lease = lease;
  }

  /** Returns the chunks of a step's last attempt, or none if their workflow was deleted. */
  async take(place: number): Promise<readonly StreamItem[]> {
    const earlier = this.#earlier.find((each) => each.place === place);
    if (earlier === undefined) return [];
    const runKey = `${earlier.run}/${earlier.id}`;
    const chunksBySource = this.#chunksByRun.get(runKey) ?? (await this.#readRun(earlier));
    this.#chunksByRun.set(runKey, chunksBySource);
    const source = sourceOf(earlier.run, earlier.step);
    const chunks = chunksBySource.get(source) ?? [];
    chunksBySource.delete(source);
    return chunks;
  }

  async #readRun({ id, start, run }: EarlierChunks): Promise<Map<string, StreamItem[]>> {
    const key = { name: this.#lease.key.name, id };
    const chunksBySource = new Map<string, StreamItem[]>();
    for (let fromSeq = 0; ;) {
      const range = { fromSeq, limit: STREAM_PAGE_SIZE };
      const page = await this.#lease.records.streams.read(key, range);
      // The resets of a later retry are in the batches of its own run, so these are the resets of repeated attempts.
      for (const item of page.filter((batch) => batch.start === start && batch.run === run).flatMap(itemsOf)) {
        const chunks = chunksBySource.get(item.source) ?? [];
        if (item.isReset) chunks.length = 0;
        else chunks.push(item);
        chunksBySource.set(item.source, chunks);
      }
      const last = page[STREAM_PAGE_SIZE - 1];
      if (last === undefined) return chunksBySource;
      fromSeq = last.seq + 1;
    }
  }
}
