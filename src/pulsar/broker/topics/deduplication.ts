// Deduplicates a topic by the highest sequence id per producer name (S-44). The state survives unloads and restarts.
import { TransportError } from '../../../core/base/errors.js';
import { hours } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import type { Entry } from '../log/entry.js';

/** Matches Pulsar's brokerDeduplicationProducerInactivityTimeoutMinutes. */
const PRODUCER_INACTIVITY_TIMEOUT_MS = hours(6);

interface ProducerSequenceIds {
  /** The highest sequence id passed to the store. */
  highestPushedId: number;
  /** The highest sequence id that the store confirmed. */
  highestPersistedId: number;
}

export class Deduplication {
  readonly #clock: Clock;
  readonly #onProducerExpired: (name: string) => void;
  /** By producer name. */
  readonly #sequenceIdsByProducer = new Map<string, ProducerSequenceIds>();
  /** The names of connected and waiting producers. */
  readonly #connectedProducers = new Set<string>();
  /** The last activity of each disconnected producer, oldest first. */
  readonly #inactiveSinceMsByProducer = new Map<string, number>();

  /** @param onExpired Called with the name of a producer whose state has expired. */
  constructor(clock: Clock, onExpired: (name: string) => void = () => undefined) {
    this.#clock = clock;
    this.#onProducerExpired = onExpired;
  }

  /** Restores stored sequence ids. */
  restore(sequenceIds: ReadonlyMap<string, number>): void {
    for (const [name, stored] of sequenceIds) {
      this.#sequenceIdsByProducer.set(name, { highestPushedId: stored, highestPersistedId: stored });
      this.#markInactive(name);
    }
  }

  /** Returns the highest accepted sequence id for this producer name, or -1. */
  lastSequenceId(name: string): number {
    return this.#sequenceIdsByProducer.get(name)?.highestPushedId ?? -1;
  }

  /**
   * Registers an entry before it is stored, or returns false for a duplicate. For a batch, compares the lowest id and
   * records the highest, so any overlap drops the whole batch. For a chunked message, checks only the last chunk;
   * consumers discard the earlier ones.
   * @throws TransportError BROKER_ERROR (retriable) if it may duplicate an unconfirmed write.
   */
  recordUnlessDuplicate(entry: Entry, highest: number): boolean {
    if (isBeforeLastChunk(entry)) return true;
    const { producerName, sequenceId } = entry;
    if (!this.#connectedProducers.has(producerName)) this.#markInactive(producerName);
    const known = this.#sequenceIdsByProducer.get(producerName);
    if (known === undefined) {
      this.#sequenceIdsByProducer.set(producerName, { highestPushedId: highest, highestPersistedId: -1 });
      return true;
    }
    if (sequenceId <= known.highestPersistedId) return false;
    if (sequenceId <= known.highestPushedId) {
      const text = 'Cannot determine whether the message is a duplicate at this time';
      throw new TransportError('BROKER_ERROR', text, { retriable: true });
    }
    known.highestPushedId = highest;
    return true;
  }

  /** The deduplication state to store with the entry, if any. */
  sequenceIdToPersist(entry: Entry, highest: number): number | undefined {
    return isBeforeLastChunk(entry) ? undefined : highest;
  }

  recordPersisted(entry: Entry, highest: number): void {
    if (isBeforeLastChunk(entry)) return;
    const known = this.#sequenceIdsByProducer.get(entry.producerName);
    if (known === undefined) return;
    known.highestPersistedId = Math.max(known.highestPersistedId, highest);
    // The failure of an earlier entry may have lowered it.
    known.highestPushedId = Math.max(known.highestPushedId, highest);
  }

  /** Allows this producer to republish sequence ids that were not stored. */
  recordFailed({ producerName }: Entry): void {
    const known = this.#sequenceIdsByProducer.get(producerName);
    if (known !== undefined) known.highestPushedId = known.highestPersistedId;
  }

  onProducerConnected(name: string): void {
    this.#expireInactiveProducers();
    this.#inactiveSinceMsByProducer.delete(name);
    this.#connectedProducers.add(name);
  }

  /** Call when a producer is closed, fenced or disconnected. */
  onProducerDisconnected(name: string): void {
    this.#connectedProducers.delete(name);
    this.#markInactive(name);
  }

  #markInactive(name: string): void {
    this.#expireInactiveProducers();
    this.#inactiveSinceMsByProducer.delete(name);
    this.#inactiveSinceMsByProducer.set(name, this.#clock.now());
  }

  /** Runs on connects, disconnects and publishes, which is frequent enough and needs no timer. */
  #expireInactiveProducers(): void {
    const before = this.#clock.now() - PRODUCER_INACTIVITY_TIMEOUT_MS;
    for (const [name, sinceMs] of this.#inactiveSinceMsByProducer) {
      if (sinceMs > before) return;
      this.#inactiveSinceMsByProducer.delete(name);
      if (this.#sequenceIdsByProducer.delete(name)) this.#onProducerExpired(name);
    }
  }
}

function isBeforeLastChunk({ chunk }: Entry): boolean {
  return chunk !== undefined && chunk.index < chunk.count - 1;
}
