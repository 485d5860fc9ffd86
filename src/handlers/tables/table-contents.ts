// The keys and values of one load of a table.
import { PulseworkError } from '../../core/base/errors.js';
import type { TableValues } from '../../core/handler/table.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { markRefusedValue } from '../../core/base/refused-value.js';
import { DecodeFailure } from '../base/payload.js';

/** Approximates the map slot, the entry and the headers of the key and the value. */
const BYTES_PER_KEY = 100;
const NO_BYTES = new Uint8Array();

/** A load may exceed `maxBytes` by this factor before its end, because it reads values before their tombstones. */
export const LOAD_OVERSHOOT = 2;

interface Entry {
  /** A DecodeFailure for an invalid value, and undefined for a deleted key. */
  readonly value: unknown;
  readonly bytes: number;
  /** Whether the key was seen again after the first pass over the topic. */
  isConfirmed: boolean;
  /** Both are set only on a partitioned topic, because each field costs memory per key. */
  readonly partition?: number;
  readonly publishTimeMs?: number;
  /** Set only if a plugin has restored a larger payload: the difference. */
  extraBytes?: number;
}

export class TableContents implements TableValues {
  /** The estimate that `maxBytes` limits. */
  bytes: number = 0;
  /** Like `bytes`, with the payloads that the plugins have restored, such as decompressed ones. */
  restoredBytes: number = 0;
  /** The number of keys with a valid value. */
  size: number = 0;
  invalidKeyCount: number = 0;
  readonly #topic: string;
  readonly #entries: Map<string, Entry> = new Map();
  #isFirstPass = true;

  constructor(topic: string) {
    this.#topic = topic;
  }

  get(key: string): unknown {
    const value = this.#entries.get(key)?.value;
    if (value instanceof DecodeFailure) throw this.#invalidValueError(value);
    return value;
  }

  *[Symbol.iterator](): Iterator<[string, unknown]> {
    for (const [key, { value }] of this.#entries) {
      if (value instanceof DecodeFailure) throw markRefusedValue(this.#invalidValueError(value));
      if (value !== undefined) yield [key, value];
    }
  }

  #invalidValueError({ error }: DecodeFailure): PulseworkError {
    const message = `the latest value of a key in table ${this.#topic} is invalid: ${error.message}`;
    return new PulseworkError('PAYLOAD_UNDECODABLE', `${message}; publish a valid value or a tombstone for the key`);
  }

  *invalidValues(): Iterable<readonly [key: string, failure: DecodeFailure]> {
    if (this.invalidKeyCount === 0) return;
    for (const [key, { value }] of this.#entries) if (value instanceof DecodeFailure) yield [key, value];
  }

  isInOtherPartition(key: string, { id: { partition } }: ReceivedMessage): boolean {
    const old = partition < 0 ? undefined : this.#entries.get(key);
    return old?.value !== undefined && old.partition !== partition;
  }

  /** @param value as in `Entry`. @param restoredLength the size of the payload after the plugins. */
  set(
    key: string,
    value: unknown,
    { id: { partition }, publishTimeMs, payload }: ReceivedMessage,
    restoredLength = 0,
  ): void {
    const old = this.#entries.get(key);
    // Adding partitions moves a key, and its older values stay in the previous partition.
    if (old?.publishTimeMs !== undefined && old.partition !== partition && old.publishTimeMs > publishTimeMs) return;
    if (old !== undefined) this.#count(old, -1);
    if (value === undefined && (partition < 0 || !this.#isFirstPass)) return void this.#entries.delete(key);
    const { length } = payload ?? NO_BYTES;
    const bytes = BYTES_PER_KEY + key.length + length;
    const isConfirmed = !this.#isFirstPass;
    const entry: Entry =
      partition < 0 ? { value, bytes, isConfirmed } : { value, bytes, isConfirmed, partition, publishTimeMs };
    if (restoredLength > length) entry.extraBytes = restoredLength - length;
    this.#entries.set(key, entry);
    this.#count(entry, 1);
  }

  endFirstPass(): void {
    this.#isFirstPass = false;
  }

  confirm(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.isConfirmed = true;
  }

  hasUnconfirmedKeys(): boolean {
    for (const { isConfirmed, value } of this.#entries.values()) if (!isConfirmed && value !== undefined) return true;
    return false;
  }

  /** Also forgets the keys that were deleted during the first pass. */
  removeUnconfirmed(): void {
    this.#entries.forEach((entry, key) => {
      if (entry.isConfirmed && entry.value !== undefined) return;
      this.#count(entry, -1);
      this.#entries.delete(key);
    });
  }

  #count({ value, bytes, extraBytes = 0 }: Entry, sign: 1 | -1): void {
    if (value === undefined) return;
    this.bytes += sign * bytes;
    this.restoredBytes += sign * (bytes + extraBytes);
    if (value instanceof DecodeFailure) this.invalidKeyCount += sign;
    else this.size += sign;
  }
}
