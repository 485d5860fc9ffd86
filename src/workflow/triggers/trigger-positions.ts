// Asks the broker whether every message on the trigger topics is acknowledged, whichever worker has held it.
import { isPermanentError } from '../../core/base/errors.js';
import { shareReads } from '../../core/base/async/share-reads.js';
import { sleep } from '../../core/base/async/waits.js';
import { comparePositions } from '../../core/client/entry-order.js';
import type { Clock } from '../../ports/clock.js';
import type { Subscription, SubscriptionPositions } from '../../ports/transport.js';

/** A healthy worker acknowledges within these pauses. */
const PAUSES_MS = [10, 20, 40, 80, 160];

export type PositionSource = Pick<Subscription, 'fetchPositions'>;

export class TriggerPositions {
  readonly #clock: Clock;
  readonly #subscriptions: PositionSource[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(subscription: PositionSource): void {
    this.#subscriptions.push(subscription);
  }

  /** Whether all messages that were published before the call are acknowledged. False if the broker does not say. */
  readonly areAcknowledged: () => Promise<boolean> = shareReads(() => this.#awaitAcknowledgements().catch(() => false));

  /** The answer follows the messages that the broker has sent before. A client that cannot ask counts as answered. */
  isBrokerAnswering(): Promise<boolean> {
    return this.#fetch().then(() => true, isPermanentError);
  }

  async #awaitAcknowledgements(): Promise<boolean> {
    const ends = await this.#fetch();
    if (ends.includes(undefined)) return false;
    let current = ends;
    for (const pauseMs of PAUSES_MS) {
      if (havePassed(current, ends)) return true;
      await sleep(this.#clock, pauseMs);
      current = await this.#fetch();
    }
    return havePassed(current, ends);
  }

  #fetch(): Promise<Positions> {
    return Promise.all(this.#subscriptions.map(async (subscription) => subscription.fetchPositions?.()));
  }
}

/** One entry for each subscription. */
type Positions = readonly (SubscriptionPositions | undefined)[];

/** The ends stay fixed, because a busy topic always has a newer message. */
function havePassed(current: Positions, ends: Positions): boolean {
  return ends.every((partitions, index) =>
    [...(partitions ?? [])].every(([topic, { last }]) => {
      const acknowledged = current[index]?.get(topic)?.markDeletePosition;
      return last === undefined || (acknowledged !== undefined && comparePositions(acknowledged, last) >= 0);
    }),
  );
}
