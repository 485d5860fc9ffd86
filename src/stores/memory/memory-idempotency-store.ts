// A bounded in-memory IdempotencyStore for one process. At the limit the oldest outcomes are evicted, so duplicates of
// their messages would be processed again.
import { PulseworkError } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';
import type { ClaimAnswer, IdempotencyStore, LeaseTimes, RecordTimes } from '../../ports/idempotency-store.js';

export interface MemoryIdempotencyStoreOptions {
  /** Maximum keys, both claimed and recorded. @default 100,000 */
  readonly maxEntries?: number | undefined;
  /** Maximum total bytes of recorded outcomes, roughly the size of their messages. @default 64 MiB */
  readonly maxBytes?: number | undefined;
}

export interface MemoryIdempotencyStore extends IdempotencyStore {
  /** Number of claimed and recorded keys. May include expired keys. */
  readonly size: number;
  /** Number of outcomes evicted before their TTL because the store was full. */
  readonly forgotten: number;
}

const DEFAULT_MAX_ENTRIES = 100_000;
const DEFAULT_MAX_BYTES = 64 * 1024 * 1024;
/** Overhead per entry, excluding strings. */
const ENTRY_BYTES = 256;

interface Claim {
  readonly owner: string;
  readonly untilMs: number;
}

interface OutcomeRecord {
  readonly owner: string;
  readonly outcome: RecordedOutcome;
  readonly expiresMs: number;
  readonly bytes: number;
}

/**
 * Creates an idempotency store for one process. Its keys are lost when the process exits.
 * @throws ConfigurationError if an option is unknown or invalid
 * @example
 * const store = memoryIdempotencyStore();
 * const once = idempotent(orders, { key: ({ payload }) => payload.id, store, ttlMs: days(1) });
 */
export function memoryIdempotencyStore(options: MemoryIdempotencyStoreOptions = {}): MemoryIdempotencyStore {
  const check = new OptionChecker('memoryIdempotencyStore');
  if (check.object('options', options)) {
    const { maxEntries, maxBytes } = options as { maxEntries?: unknown; maxBytes?: unknown };
    check.unknownOptions(options, ['maxEntries', 'maxBytes']);
    check.positiveInteger('maxEntries', maxEntries);
    check.positiveInteger('maxBytes', maxBytes);
  }
  check.throwIfAny();
  return new InMemoryIdempotencyStore(options.maxEntries ?? DEFAULT_MAX_ENTRIES, options.maxBytes ?? DEFAULT_MAX_BYTES);
}

class InMemoryIdempotencyStore implements MemoryIdempotencyStore {
  readonly name = 'memory';
  readonly #maxEntries: number;
  readonly #maxBytes: number;
  readonly #claims = new Map<string, Claim>();
  /** Oldest first. */
  readonly #recordedOutcomes = new Map<string, OutcomeRecord>();
  #bytes = 0;
  #evictedCount = 0;

  constructor(maxEntries: number, maxBytes: number) {
    this.#maxEntries = maxEntries;
    this.#maxBytes = maxBytes;
  }

  get size(): number {
    return this.#claims.size + this.#recordedOutcomes.size;
  }

  get forgotten(): number {
    return this.#evictedCount;
  }

  async claim(key: string, owner: string, { nowMs, leaseMs }: LeaseTimes): Promise<ClaimAnswer> {
    const recorded = this.#recordedOutcomes.get(key);
    if (recorded !== undefined && recorded.expiresMs > nowMs) return { kind: 'recorded', outcome: recorded.outcome };
    this.#drop(key);
    const claim = this.#claims.get(key);
    if (claim !== undefined && claim.untilMs > nowMs) return { kind: 'busy', remainingMs: claim.untilMs - nowMs };
    if (claim === undefined) this.#ensureCapacity(nowMs);
    this.#claims.set(key, { owner, untilMs: nowMs + leaseMs });
    return { kind: 'claimed' };
  }

  async renew(key: string, owner: string, { nowMs, leaseMs }: LeaseTimes): Promise<boolean> {
    if (this.#claims.get(key)?.owner !== owner) return false;
    this.#claims.set(key, { owner, untilMs: nowMs + leaseMs });
    return true;
  }

  async record(key: string, owner: string, outcome: RecordedOutcome, times: RecordTimes): Promise<boolean> {
    if (this.#recordedOutcomes.get(key)?.owner === owner) return true;
    if (this.#claims.get(key)?.owner !== owner) return false;
    const bytes = bytesOf(key, outcome);
    if (bytes > this.#maxBytes)
      throw storeFullError(`an outcome of ${bytes} bytes is larger than "maxBytes", ${this.#maxBytes}`);
    this.#claims.delete(key);
    this.#recordedOutcomes.set(key, { owner, outcome, expiresMs: times.nowMs + times.ttlMs, bytes });
    this.#bytes += bytes;
    this.#evictExpired(times.nowMs);
    while (this.#bytes > this.#maxBytes) this.#evictOldest();
    return true;
  }

  async release(key: string, owner: string): Promise<void> {
    if (this.#claims.get(key)?.owner === owner) this.#claims.delete(key);
  }

  /** Makes room for one key. Never evicts a live claim, which would let two handlers process the same key. */
  #ensureCapacity(nowMs: number): void {
    if (this.size < this.#maxEntries) return;
    this.#evictExpired(nowMs);
    if (this.size >= this.#maxEntries && this.#recordedOutcomes.size > 0) this.#evictOldest();
    if (this.size < this.#maxEntries) return;
    for (const [key, { untilMs }] of this.#claims) if (untilMs <= nowMs) this.#claims.delete(key);
    if (this.size >= this.#maxEntries)
      throw storeFullError(`running handlers hold all ${this.#maxEntries} keys ("maxEntries")`);
  }

  /** Stops at the first unexpired entry. Later entries with shorter TTLs may remain, which only costs memory. */
  #evictExpired(nowMs: number): void {
    for (const [key, { expiresMs }] of this.#recordedOutcomes) {
      if (expiresMs > nowMs) return;
      this.#drop(key);
    }
  }

  #evictOldest(): void {
    const oldest = this.#recordedOutcomes.keys().next();
    if (oldest.done === true) return;
    this.#drop(oldest.value);
    this.#evictedCount += 1;
  }

  #drop(key: string): void {
    const recorded = this.#recordedOutcomes.get(key);
    if (recorded === undefined) return;
    this.#recordedOutcomes.delete(key);
    this.#bytes -= recorded.bytes;
  }
}

function bytesOf(key: string, outcome: RecordedOutcome): number {
  const own = ENTRY_BYTES + key.length;
  if (outcome.kind === 'skip') return own + outcome.reason.length;
  if (outcome.kind === 'poison') return own + outcome.reason.length + JSON.stringify(outcome.error ?? '').length;
  return outcome.messages.reduce((sum, { payload, properties }) => {
    const texts = Object.entries(properties).reduce((length, [name, value]) => length + name.length + value.length, 0);
    return sum + ENTRY_BYTES + (payload?.length ?? 0) + texts;
  }, own);
}

function storeFullError(rule: string): PulseworkError {
  return new PulseworkError('STORE_FULL', `memory idempotency store: ${rule}; raise the limit`);
}
