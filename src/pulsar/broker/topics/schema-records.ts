// Keeps each topic's schema versions in the metadata of a durable store, where earlier releases ignore them.
import { PulseworkError, TransportError, isClosedError } from '../../../core/base/errors.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import type { Stored } from '../../../ports/broker-store.js';
import type { MetadataStore } from '../../../ports/metadata-store.js';
import { decodeRecord, encodeRecord } from '../transactions/txn-records.js';

/** Records are numbered, because a topic name can be too long for a path. */
const PATH_PREFIX = '/schemas/';
/** The first path after all paths with the prefix. */
const PATH_LIMIT = '/schemas0';

interface SchemaRecord {
  readonly topic: string;
  readonly versions: readonly SchemaInfo[];
}

export class SchemaRecords {
  /** The versions that `load` found, by topic. */
  readonly loaded: Map<string, readonly SchemaInfo[]> = new Map();
  readonly #store: MetadataStore;
  readonly #pathByTopic = new Map<string, string>();
  /** Changes that are not stored yet. After a failure, the next write retries them. */
  readonly #unwrittenByTopic = new Map<string, readonly SchemaInfo[]>();
  #lastRecordNumber = 0;
  #writing: Promise<void> | undefined;

  constructor(store: MetadataStore) {
    this.#store = store;
  }

  async load(): Promise<void> {
    await this.#store.open();
    for (const { path, value } of await this.#store.scan({ from: PATH_PREFIX, to: PATH_LIMIT })) {
      const { topic, versions } = decodeRecord(path, value) as SchemaRecord;
      this.loaded.set(topic, versions);
      this.#pathByTopic.set(topic, path);
      this.#lastRecordNumber = Math.max(this.#lastRecordNumber, Number(path.slice(PATH_PREFIX.length)));
    }
  }

  /** @param versions An empty array deletes the record. */
  save(topic: string, versions: readonly SchemaInfo[]): void {
    // Move the topic to the end, so that a running write reaches it again.
    this.#unwrittenByTopic.delete(topic);
    this.#unwrittenByTopic.set(topic, versions);
    this.written()?.catch(() => undefined);
  }

  /** Resolves when all changes are stored. */
  written(): Stored {
    if (this.#unwrittenByTopic.size > 0) this.#writing ??= this.#writeAll();
    return this.#writing;
  }

  async #writeAll(): Promise<void> {
    try {
      for (const [topic, versions] of this.#unwrittenByTopic) {
        await this.#write({ topic, versions });
        if (this.#unwrittenByTopic.get(topic) === versions) this.#unwrittenByTopic.delete(topic);
      }
    } catch (cause) {
      if (!(cause instanceof PulseworkError)) throw cause;
      if (!isClosedError(cause)) throw new TransportError(cause.code, cause.message, { retriable: true, cause });
      // Another broker that shared the metadata has closed it. Topics still work, and messages hold their own schemas.
      this.#unwrittenByTopic.clear();
    } finally {
      this.#writing = undefined;
    }
  }

  async #write(record: SchemaRecord): Promise<void> {
    const path = this.#pathByTopic.getOrInsertComputed(
      record.topic,
      () => `${PATH_PREFIX}${(this.#lastRecordNumber += 1)}`,
    );
    if (record.versions.length > 0) await this.#store.put(path, encodeRecord(record));
    else {
      await this.#store.delete(path);
      this.#pathByTopic.delete(record.topic);
    }
  }
}
