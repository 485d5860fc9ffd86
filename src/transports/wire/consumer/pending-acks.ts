// Groups the acknowledgements of one event loop turn into one command and reports the result to each caller. All
// pending acknowledgements fail when the consumer disconnects.
import type { Clock } from '../../../ports/clock.js';
import { idDataOfAll, idCount, type AckItem } from './entry-acks.js';
import type { MessageIdData } from '../protocol/message-metadata.js';

/** The same per-command limit as in other clients. */
const MAX_IDS = 1_000;
/** The weight of the newest sample in the moving average. */
const ROUND_TRIP_WEIGHT = 1 / 8;

export type AckType = 'individual' | 'cumulative';

interface Group {
  /** A set, so that several acknowledgements of one batch produce a single id. */
  readonly items: Set<AckItem>;
  /** An estimate of the extra ids that chunked messages add. */
  extraIds: number;
  readonly settled: Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class PendingAcks {
  /** Sends one command and resolves with the broker's answer. */
  readonly #send: (type: AckType, ids: readonly MessageIdData[]) => Promise<unknown>;
  /** Called with confirmed items before the callers' promises resolve. */
  readonly #confirmed: (items: Iterable<AckItem>) => void;
  readonly #clock: Clock;
  readonly #atEndOfTurn: (run: () => void) => void;
  #open: Group | undefined;
  readonly #sent = new Set<Group>();
  #roundTripMs = 0;

  constructor(
    clock: Clock,
    atEndOfTurn: (run: () => void) => void,
    send: (type: AckType, ids: readonly MessageIdData[]) => Promise<unknown>,
    confirmed: (items: Iterable<AckItem>) => void,
  ) {
    this.#clock = clock;
    this.#atEndOfTurn = atEndOfTurn;
    this.#send = send;
    this.#confirmed = confirmed;
  }

  /** A moving average of the time that receipts take. It includes delays at a busy broker. */
  get roundTripMs(): number {
    return this.#roundTripMs;
  }

  /** Whether every acknowledgement has been answered. */
  get isIdle(): boolean {
    return this.#open === undefined && this.#sent.size === 0;
  }

  /**
   * Resolves when the broker confirms. Items in the same command share one promise.
   * @throws the broker's error, or the error passed to `failAll`.
   */
  add(item: AckItem): Promise<void> {
    const group = this.#open ?? this.#begin();
    group.items.add(item);
    group.extraIds += idCount(item) - 1;
    if (group.items.size + group.extraIds >= MAX_IDS) this.flush();
    return group.settled;
  }

  /** Flushes, then sends a cumulative acknowledgement as a separate command. */
  addCumulative(item: AckItem): Promise<void> {
    this.flush();
    const group = newGroup();
    group.items.add(item);
    this.#dispatch(group, 'cumulative');
    return group.settled;
  }

  /** Sends the open group without waiting for the end of the event loop turn. */
  flush(): void {
    const group = this.#open;
    if (group === undefined) return;
    this.#open = undefined;
    this.#dispatch(group, 'individual');
  }

  failAll(error: Error): void {
    this.#open?.reject(error);
    this.#open = undefined;
    for (const group of this.#sent) group.reject(error);
    this.#sent.clear();
  }

  #begin(): Group {
    const group = newGroup();
    this.#open = group;
    this.#atEndOfTurn(() => {
      if (this.#open === group) this.flush();
    });
    return group;
  }

  #dispatch(group: Group, type: AckType): void {
    this.#sent.add(group);
    const sentMs = this.#clock.elapsedMs();
    void this.#send(type, idDataOfAll(group.items))
      .then(() => {
        this.#roundTripMs += (this.#clock.elapsedMs() - sentMs - this.#roundTripMs) * ROUND_TRIP_WEIGHT;
        this.#confirmed(group.items);
      })
      .then(group.resolve, group.reject)
      .finally(() => this.#sent.delete(group));
  }
}

function newGroup(): Group {
  let resolve: () => void = () => undefined;
  let reject: (error: Error) => void = () => undefined;
  const settled = new Promise<void>((onResolve, onReject) => {
    resolve = onResolve;
    reject = onReject;
  });
  return { items: new Set(), extraIds: 0, settled, resolve, reject };
}
