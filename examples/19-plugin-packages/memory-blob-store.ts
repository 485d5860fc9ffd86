// A blob store for the example and its tests.
import { BlobStoreDown, type BlobStore } from './claim-check.js';

export class MemoryBlobStore implements BlobStore {
  readonly blobs = new Map<string, Uint8Array>();
  /** How many of the next reads fail. */
  failingReads = 0;

  async put(key: string, bytes: Uint8Array): Promise<void> {
    this.blobs.set(key, bytes);
  }

  async get(key: string): Promise<Uint8Array> {
    const bytes = this.blobs.get(key);
    if (bytes === undefined) throw new Error(`blob ${key} does not exist`);
    if (this.failingReads === 0) return bytes;
    this.failingReads -= 1;
    throw new BlobStoreDown('the blob store answered 503');
  }
}
