// Table declarations. A table reads from the copy of its topic that a running runtime keeps.
import { ConfigurationError, PulseworkError, describeValue } from '../base/errors.js';
import { assertValidOptions, option, withDefaults, type OptionTable } from '../base/option-table.js';
import { keyAsString } from '../message/message-key.js';
import type { MessageKey } from '../message/message.js';
import { isTopic, type Topic } from '../message/topic.js';

export interface TableOptions {
  /**
   * The memory limit, counted as the encoded keys and values plus 100 bytes per key. A larger table fails the start, or
   * stops updating and pauses the handlers that need it.
   * @default 256 MiB
   */
  readonly maxBytes?: number | undefined;
}

export const TABLE_OPTIONS = {
  maxBytes: option.positiveInteger({ default: 256 * 1024 * 1024 }),
} satisfies OptionTable<TableOptions>;

/** A table is reported before it reaches its limit, while there is time to raise it. */
export function isNearlyFull(bytes: number, maxBytes: number): boolean {
  return bytes > maxBytes * 0.8;
}

/**
 * The latest value of each key of a topic. Iterating yields `[key, value]`, and throws like `get` when it reaches an
 * invalid value. Reads throw a PulseworkError ILLEGAL_STATE unless a running runtime has loaded the table.
 */
export interface Table<Value = unknown> extends Iterable<[string, Value]> {
  readonly kind: 'table';
  readonly topic: Topic<never>;
  readonly maxBytes: number;
  /** The number of keys with a valid value. */
  readonly size: number;
  /**
   * Returns the key's latest value, or undefined if it has none. All callers get the same object, so do not change it.
   * @throws PulseworkError PAYLOAD_UNDECODABLE while the key's latest value is invalid.
   */
  get(key: MessageKey): Value | undefined;
  /** Whether `get` returns a value. @throws like `get`. */
  has(key: MessageKey): boolean;
}

/** The keys and values of a loaded table. */
export interface TableValues extends Iterable<[string, unknown]> {
  readonly size: number;
  get(key: string): unknown;
}

/** One runtime's copy of a table. */
export interface TableCopy {
  /** Full name. */
  readonly topic: string;
  /** Undefined until it has loaded. */
  readonly values: TableValues | undefined;
  readonly isCurrent: boolean;
}

export class DeclaredTable implements Table {
  readonly kind = 'table';
  readonly topic: Topic<never>;
  readonly maxBytes: number;
  /** Newest first. A test fleet or a redrive runs several runtimes in one process. */
  #copies: readonly TableCopy[] = [];

  constructor(topic: Topic<never>, maxBytes: number) {
    this.topic = topic;
    this.maxBytes = maxBytes;
  }

  get size(): number {
    return this.#values.size;
  }

  get(key: MessageKey): unknown {
    const text = keyAsString(key);
    if (typeof text === 'string') return this.#values.get(text);
    throw new TypeError(`a key of table "${this.topic.name}" must be a string or bytes, got ${describeValue(key)}`);
  }

  has(key: MessageKey): boolean {
    return this.get(key) !== undefined;
  }

  [Symbol.iterator](): Iterator<[string, unknown]> {
    return this.#values[Symbol.iterator]();
  }

  /** @returns the function that removes the copy. @throws ConfigurationError if another copy reads a different topic. */
  attach(copy: TableCopy): () => void {
    const other = this.#copies.find(({ topic }) => topic !== copy.topic);
    if (other !== undefined) {
      throw new ConfigurationError([
        `table "${this.topic.name}": another runtime reads it from ${other.topic}; call table() once for each namespace`,
      ]);
    }
    this.#copies = [copy, ...this.#copies];
    return () => void (this.#copies = this.#copies.filter((each) => each !== copy));
  }

  get #values(): TableValues {
    let stale: TableValues | undefined;
    for (const { values, isCurrent } of this.#copies) {
      if (isCurrent && values !== undefined) return values;
      stale ??= values;
    }
    if (stale !== undefined) return stale;
    const remedy = 'list it in "tables" of the handler or the config, and read it only while the runtime runs';
    throw new PulseworkError('ILLEGAL_STATE', `table "${this.topic.name}" is not loaded; ${remedy}`);
  }
}

/**
 * Declares a table, which keeps the latest value of each key of a topic in every worker's memory. A tombstone deletes
 * its key. List the table in `tables` of the handlers that read it, or of the config.
 *
 * The topic must be a persistent classic topic. A message without a key is ignored, and iteration yields a binary key as
 * base64. A handler that lists the table and consumes its topic waits up to 5 s until the table has applied its message.
 * @throws ConfigurationError if `topic` is not a topic or an option is invalid.
 * @example
 * const prices = table(topic('prices', { payload: z.number(), tombstones: true }));
 * const price = prices.get('sku-1');
 */
export function table<Value>(topic: Topic<never, Value>, options?: TableOptions): Table<NonNullable<Value>>;
export function table(topic: Topic<never>, options: TableOptions = {}): Table {
  if (!isTopic(topic)) {
    throw new ConfigurationError([`table: expected a topic created with topic(), got ${describeValue(topic)}`]);
  }
  assertValidOptions(`table "${topic.name}"`, TABLE_OPTIONS, options);
  return new DeclaredTable(topic, withDefaults(TABLE_OPTIONS, options).maxBytes);
}

export function isTable(value: unknown): value is DeclaredTable {
  return typeof value === 'object' && value !== null && (value as { kind?: unknown }).kind === 'table';
}

/** The `tables` option of a handler or a runtime. */
export const tablesOption = option.satisfying(
  'an array of tables created with table()',
  (value) => Array.isArray(value) && value.every(isTable),
  { default: [] },
);
