// Restarts an Exclusive or Failover subscription that the broker has stopped serving.
//
// In Pulsar 4.0.7, a read that overlaps a redelivery request or a change of the active consumer can be lost. The broker
// then delivers nothing until the next publish, and may not tell a standby consumer that it is now active. Another
// redelivery request starts a new read. The request repeats no work, because the watch ends with the first delivery,
// and the broker ignores the request from a real standby.
import { comparePositions } from '../../../core/client/entry-order.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Timer } from '../../../ports/clock.js';
import { StallSlot } from '../../../ports/stall-slot.js';
import type { WireContext } from '../cluster/wire-context.js';
import type { LastMessage } from './last-message.js';

/** Longer than the broker's default failover delay of 1 s. */
const MIN_INTERVAL_MS = 3_000;
const MAX_INTERVAL_MS = 30_000;
/** The stall is reported once this many redelivery requests have had no effect. */
const MAX_RESTARTS = 2;

export interface DispatchWatchParts {
  readonly topic: string;
  readonly subscription: string;
  /** Whether the broker has permits and no seek is in progress. */
  readonly wantsMessages: () => boolean;
  readonly isStandby: () => boolean;
  readonly lastMessage: () => Promise<LastMessage>;
  readonly redeliverAll: () => void;
}

/** One wait for a delivery. */
interface Wait {
  timer: Timer | undefined;
  intervalMs: number;
  /** The mark-delete position at the last check, if messages followed it. */
  stuckAt: EntryPosition | undefined;
  restarts: number;
}

export class DispatchWatch {
  readonly #context: WireContext;
  readonly #parts: DispatchWatchParts;
  readonly #stall: StallSlot;
  #wait: Wait | undefined;

  constructor(context: WireContext, parts: DispatchWatchParts) {
    const { topic, subscription } = parts;
    this.#context = context;
    this.#parts = parts;
    this.#stall = new StallSlot(context.reports, { kind: 'connection', topic, subscription });
  }

  /** Whether the watch has requested a redelivery. A message that answers it proves that this consumer is active. */
  get hasRestarted(): boolean {
    return (this.#wait?.restarts ?? 0) > 0;
  }

  /** Call when the consumer holds no message, so that the broker must start at the oldest unacknowledged one. */
  start(): void {
    this.stop();
    this.#wait = { timer: undefined, intervalMs: MIN_INTERVAL_MS, stuckAt: undefined, restarts: 0 };
    this.#schedule(this.#wait);
  }

  stop(): void {
    if (this.#wait === undefined) return;
    this.#wait.timer?.cancel();
    this.#wait = undefined;
    this.#stall.clear();
  }

  #schedule(wait: Wait): void {
    wait.timer = this.#context.options.clock.setTimer(wait.intervalMs, () => void this.#check(wait));
  }

  async #check(wait: Wait): Promise<void> {
    const { topic, wantsMessages, isStandby, redeliverAll } = this.#parts;
    const position = wantsMessages() ? await this.#positionBeforeBacklog() : undefined;
    if (this.#wait !== wait) return;
    // One sighting is not enough, because the message may be on its way.
    const isStuck = position && wait.stuckAt && comparePositions(position, wait.stuckAt) === 0 && wantsMessages();
    const confirmsSoon = position !== undefined && wait.restarts <= MAX_RESTARTS && !isStandby();
    wait.stuckAt = position;
    wait.intervalMs = confirmsSoon ? MIN_INTERVAL_MS : Math.min(2 * wait.intervalMs, MAX_INTERVAL_MS);
    this.#schedule(wait);
    if (isStuck !== true) {
      this.#stall.clear();
      return;
    }

    if (wait.restarts >= MAX_RESTARTS && !isStandby()) {
      const text = `the broker delivers nothing from ${topic} although messages are waiting; run: pulsar-admin topics unload ${topic}`;
      this.#stall.set(new Error(text));
    }
    wait.restarts += 1;
    redeliverAll();
  }

  /** The mark-delete position, if the broker could deliver a later message. A failed request is reported elsewhere. */
  async #positionBeforeBacklog(): Promise<EntryPosition | undefined> {
    const { last, markDeletePosition } = (await this.#parts.lastMessage().catch(() => undefined)) ?? {};
    if (last === undefined || markDeletePosition === undefined) return undefined;
    const position = { ...markDeletePosition, partition: last.partition };
    return comparePositions(last, position) > 0 ? position : undefined;
  }
}
