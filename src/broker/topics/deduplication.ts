// Deduplicates a topic by the highest sequence id per producer name (S-44). The state survives unloads and restarts.
import { TransportError } from '../../core/base/errors.js';
import { hours } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { Entry } from '../log/entry.js';

/** Matches Pulsar's brokerDeduplicationProducerInactivityTimeoutMinutes. */
const INACTIVITY_TIMEOUT_MS = hours(6);

interface Sequence {
  /** The highest sequence id passed to the store. */
  pushed: number;
  /** The highest sequence id that the store confirmed. */
  stored: number;
}

export class Deduplication {
  readonly #clock: Clock;
  readonly #onExpired: (name: string) => void;
  /** By producer name. */
  readonly #sequences = new Map<string, Sequence>();
  /** The names of connected and waiting producers. */
  readonly #live = new Set<string>();
  /** The last activity of each disconnected producer, oldest first. */
  readonly #inactiveSince = new Map<string, number>();

  /** @param onExpired Called with the name of a producer whose state has expired. */
  constructor(clock: Clock, onExpired: (name: string) => void = () => undefined) {
    this.#clock = clock;
    this.#onExpired = onExpired;
  }

  /** Restores stored sequence ids. */
  restore(sequenceIds: ReadonlyMap<string, number>): void {
    for (const [name, stored] of sequenceIds) {
      this.#sequences.set(name, { pushed: stored, stored });
      this.#inactive(name);
    }
  }

  /** Returns the highest accepted sequence id for this producer name, or -1. */
  lastSequenceId(name: string): number {
    return this.#sequences.get(name)?.pushed ?? -1;
  }

  /**
   * Registers an entry before it is stored, or returns false for a duplicate. For a batch, compares the lowest id and
   * records the highest, so any overlap drops the whole batch. For a chunked message, checks only the last chunk;
   * consumers discard the earlier ones.
   * @throws TransportError BROKER_ERROR (retriable) if it may duplicate an unconfirmed write.
   */
  pushed(entry: Entry): boolean {
    if (isBeforeLastChunk(entry)) return true;
    const { producerName, sequenceId } = entry;
    const highest = highestOf(entry);
    if (!this.#live.has(producerName)) this.#inactive(producerName);
    const known = this.#sequences.get(producerName);
    if (known === undefined) {
      this.#sequences.set(producerName, { pushed: highest, stored: -1 });
      return true;
    }
    if (sequenceId <= known.stored) return false;
    if (sequenceId <= known.pushed) {
      const text = 'Cannot determine whether the message is a duplicate at this time';
      throw new TransportError('BROKER_ERROR', text, { retriable: true });
    }
    known.pushed = highest;
    return true;
  }

  /** The deduplication state to store with the entry, if any. */
  highestSequenceId(entry: Entry): number | undefined {
    return isBeforeLastChunk(entry) ? undefined : highestOf(entry);
  }

  stored(entry: Entry): void {
    if (isBeforeLastChunk(entry)) return;
    const known = this.#sequences.get(entry.producerName);
    if (known !== undefined) known.stored = Math.max(known.stored, highestOf(entry));
  }

  /** Allows this producer to republish sequence ids that were not stored. */
  failed({ producerName }: Entry): void {
    const known = this.#sequences.get(producerName);
    if (known !== undefined) known.pushed = known.stored;
  }

  producerConnected(name: string): void {
    this.#expireInactive();
    this.#inactiveSince.delete(name);
    this.#live.add(name);
  }

  /** Call when a producer is closed, fenced or disconnected. */
  producerDisconnected(name: string): void {
    this.#live.delete(name);
    this.#inactive(name);
  }

  #inactive(name: string): void {
    this.#expireInactive();
    this.#inactiveSince.delete(name);
    this.#inactiveSince.set(name, this.#clock.now());
  }

  /** Runs on connects, disconnects and publishes, which is frequent enough and needs no timer. */
  #expireInactive(): void {
    const before = this.#clock.now() - INACTIVITY_TIMEOUT_MS;
    for (const [name, sinceMs] of this.#inactiveSince) {
      if (sinceMs > before) return;
      this.#inactiveSince.delete(name);
      if (this.#sequences.delete(name)) this.#onExpired(name);
    }
  }
}

function isBeforeLastChunk({ chunk }: Entry): boolean {
  return chunk !== undefined && chunk.index < chunk.count - 1;
}

/** Messages of a batch have consecutive ids. */
function highestOf({ sequenceId, messageCount }: Entry): number {
  return sequenceId + messageCount - 1;
}
