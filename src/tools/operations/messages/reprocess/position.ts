// Remembers which messages a replay has finished, as a text from which another process can continue.
import { crc32 } from 'node:zlib';
import { ConfigurationError } from '../../../../core/base/errors.js';
import {
  compareMessageIds,
  formatMessageId,
  parseMessageId,
  type MessageId,
} from '../../../../core/message/message-id.js';

const PARTITION_PATTERN = /^\w+(\/\d+:\d+:-?\d+(:\d+)?)+$/;

/** Messages finish out of order, so the last one alone would repeat or lose some. */
interface PartitionProgress {
  lastFinished: MessageId | undefined;
  readonly unfinished: Set<string>;
}

/** The text is `handler,partition/lastFinished/unfinished/...,partition/...`, with checksums for the names. */
export class ReplayPosition {
  readonly #handler: string;
  readonly #partitions: Map<string, PartitionProgress> = new Map();

  /** @throws ConfigurationError */
  constructor(handler: string, text: string = checksumOf(handler)) {
    this.#handler = checksumOf(handler);
    const [owner, ...partitions] = text.split(',');
    if (owner !== this.#handler || !partitions.every((part) => PARTITION_PATTERN.test(part))) {
      throw new ConfigurationError([`"from" must be a position that a replay to "${handler}" has reported`]);
    }
    for (const [name = '', last = '', ...unfinished] of partitions.map((part) => part.split('/'))) {
      this.#partitions.set(name, { lastFinished: parseMessageId(last), unfinished: new Set(unfinished) });
    }
  }

  hasPassed(id: MessageId): boolean {
    const progress = this.#progressOf(id);
    return isUpTo(id, progress.lastFinished) && !progress.unfinished.has(formatMessageId(id));
  }

  begin(id: MessageId): void {
    this.#progressOf(id).unfinished.add(formatMessageId(id));
  }

  finish(id: MessageId): void {
    const progress = this.#progressOf(id);
    progress.unfinished.delete(formatMessageId(id));
    if (!isUpTo(id, progress.lastFinished)) progress.lastFinished = id;
  }

  toString(): string {
    const partitions = [...this.#partitions].flatMap(([name, { lastFinished, unfinished }]) => {
      if (lastFinished === undefined) return [];
      const gaps = [...unfinished].filter((id) => isUpTo(parseMessageId(id), lastFinished));
      return [name, formatMessageId(lastFinished), ...gaps].join('/');
    });
    return [this.#handler, ...partitions].join(',');
  }

  #progressOf({ topic }: MessageId): PartitionProgress {
    const name = checksumOf(topic);
    return this.#partitions.getOrInsertComputed(name, () => ({ lastFinished: undefined, unfinished: new Set() }));
  }
}

function isUpTo(id: MessageId, last: MessageId | undefined): boolean {
  return last !== undefined && compareMessageIds(id, last) <= 0;
}

function checksumOf(name: string): string {
  return crc32(name).toString(36);
}
