// Groups the acknowledgements of one event loop turn into one command and reports the result to each caller. All
// pending acknowledgements fail when the consumer disconnects.
import type { Clock } from '../../../../ports/clock.js';
import { ackItemsToIdData, countMessageIds, type AckItem } from './entry-acks.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';

/** The same per-command limit as in other clients. */
const MAX_IDS_PER_COMMAND = 1_000;
/** The weight of the newest sample in the moving average. */
const ROUND_TRIP_EWMA_WEIGHT = 1 / 8;

export type AckType = 'individual' | 'cumulative';

export const ACK_TYPE_NUMBERS: Readonly<Record<AckType, number>> = { individual: 0, cumulative: 1 };

interface AckGroup {
  /** A set, so that several acknowledgements of one batch produce a single id. */
  readonly items: Set<AckItem>;
  /** An estimate of the extra ids that chunked messages add. */
  extraChunkIdCount: number;
  readonly receiptPromise: Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class PendingAcks {
  /** Sends one command and resolves with the broker's answer. */
  readonly #send: (type: AckType, ids: readonly MessageIdData[]) => Promise<unknown>;
  /** Called with confirmed items before the callers' promises resolve. */
  readonly #onConfirmed: (items: Iterable<AckItem>) => void;
  readonly #clock: Clock;
  readonly #deferToEndOfTick: (run: () => void) => void;
  #unsentGroup: AckGroup | undefined;
  readonly #inFlightGroups = new Set<AckGroup>();
  #roundTripMs = 0;

  constructor(
    clock: Clock,
    deferToEndOfTick: (run: () => void) => void,
    send: (type: AckType, ids: readonly MessageIdData[]) => Promise<unknown>,
    onConfirmed: (items: Iterable<AckItem>) => void,
  ) {
    this.#clock = clock;
    this.#deferToEndOfTick = deferToEndOfTick;
    this.#send = send;
    this.#onConfirmed = onConfirmed;
  }

  /** A moving average of the time that receipts take. It includes delays at a busy broker. */
  get roundTripMs(): number {
    return this.#roundTripMs;
  }

  /** Whether every acknowledgement has been answered. */
  get isEmpty(): boolean {
    return this.#unsentGroup === undefined && this.#inFlightGroups.size === 0;
  }

  /**
   * Resolves when the broker confirms. Items in the same command share one promise.
   * @throws the broker's error, or the error passed to `failAll`.
   */
  add(item: AckItem): Promise<void> {
    const group = this.#unsentGroup ?? this.#startGroup();
    group.items.add(item);
    group.extraChunkIdCount += countMessageIds(item) - 1;
    if (group.items.size + group.extraChunkIdCount >= MAX_IDS_PER_COMMAND) this.flush();
    return group.receiptPromise;
  }

  /** Flushes, then sends a cumulative acknowledgement as a separate command. */
  addCumulative(item: AckItem): Promise<void> {
    this.flush();
    const group = createAckGroup();
    group.items.add(item);
    this.#sendGroup(group, 'cumulative');
    return group.receiptPromise;
  }

  /** Sends the open group without waiting for the end of the event loop turn. */
  flush(): void {
    const group = this.#unsentGroup;
    if (group === undefined) return;
    this.#unsentGroup = undefined;
    this.#sendGroup(group, 'individual');
  }

  failAll(error: Error): void {
    this.#unsentGroup?.reject(error);
    this.#unsentGroup = undefined;
    for (const group of this.#inFlightGroups) group.reject(error);
    this.#inFlightGroups.clear();
  }

  #startGroup(): AckGroup {
    const group = createAckGroup();
    this.#unsentGroup = group;
    this.#deferToEndOfTick(() => {
      if (this.#unsentGroup === group) this.flush();
    });
    return group;
  }

  #sendGroup(group: AckGroup, type: AckType): void {
    this.#inFlightGroups.add(group);
    const sentMs = this.#clock.elapsedMs();
    void this.#send(type, ackItemsToIdData(group.items))
      .then(() => {
        this.#roundTripMs += (this.#clock.elapsedMs() - sentMs - this.#roundTripMs) * ROUND_TRIP_EWMA_WEIGHT;
        this.#onConfirmed(group.items);
      })
      .then(group.resolve, group.reject)
      .finally(() => this.#inFlightGroups.delete(group));
  }
}

function createAckGroup(): AckGroup {
  let resolve: () => void = () => undefined;
  let reject: (error: Error) => void = () => undefined;
  const settled = new Promise<void>((onResolve, onReject) => {
    resolve = onResolve;
    reject = onReject;
  });
  return { items: new Set(), extraChunkIdCount: 0, receiptPromise: settled, resolve, reject };
}
