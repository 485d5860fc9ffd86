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
const MAX_REDELIVERY_REQUESTS = 2;

export interface DispatchWatchDependencies {
  readonly topic: string;
  readonly subscription: string;
  /** Whether the broker has permits and no seek is in progress. */
  readonly wantsMessages: () => boolean;
  readonly isStandby: () => boolean;
  readonly lastMessage: () => Promise<LastMessage>;
  readonly redeliverAll: () => void;
}

/** One wait for a delivery. */
interface DeliveryWait {
  timer: Timer | undefined;
  intervalMs: number;
  /** The mark-delete position at the last check, if messages followed it. */
  lastMarkDeletePosition: EntryPosition | undefined;
  redeliveryRequests: number;
}

export class DispatchWatch {
  readonly #context: WireContext;
  readonly #deps: DispatchWatchDependencies;
  readonly #stall: StallSlot;
  #deliveryWait: DeliveryWait | undefined;

  constructor(context: WireContext, deps: DispatchWatchDependencies) {
    const { topic, subscription } = deps;
    this.#context = context;
    this.#deps = deps;
    this.#stall = new StallSlot(context.reports, { kind: 'connection', topic, subscription });
  }

  /** Whether the watch has requested a redelivery. A message that answers it proves that this consumer is active. */
  get hasRequestedRedelivery(): boolean {
    return (this.#deliveryWait?.redeliveryRequests ?? 0) > 0;
  }

  /** Call when the consumer holds no message, so that the broker must start at the oldest unacknowledged one. */
  start(): void {
    this.stop();
    this.#deliveryWait = {
      timer: undefined,
      intervalMs: MIN_INTERVAL_MS,
      lastMarkDeletePosition: undefined,
      redeliveryRequests: 0,
    };
    this.#scheduleCheck(this.#deliveryWait);
  }

  stop(): void {
    if (this.#deliveryWait === undefined) return;
    this.#deliveryWait.timer?.cancel();
    this.#deliveryWait = undefined;
    this.#stall.clear();
  }

  #scheduleCheck(wait: DeliveryWait): void {
    wait.timer = this.#context.options.clock.setTimer(wait.intervalMs, () => void this.#checkForStall(wait));
  }

  async #checkForStall(wait: DeliveryWait): Promise<void> {
    const { topic, wantsMessages, isStandby, redeliverAll } = this.#deps;
    const position = wantsMessages() ? await this.#markDeletePositionIfBacklog() : undefined;
    if (this.#deliveryWait !== wait) return;
    // One sighting is not enough, because the message may be on its way.
    const isStuck =
      position &&
      wait.lastMarkDeletePosition &&
      comparePositions(position, wait.lastMarkDeletePosition) === 0 &&
      wantsMessages();
    const confirmsSoon = position !== undefined && wait.redeliveryRequests <= MAX_REDELIVERY_REQUESTS && !isStandby();
    wait.lastMarkDeletePosition = position;
    wait.intervalMs = confirmsSoon ? MIN_INTERVAL_MS : Math.min(2 * wait.intervalMs, MAX_INTERVAL_MS);
    this.#scheduleCheck(wait);
    if (isStuck !== true) {
      this.#stall.clear();
      return;
    }

    if (wait.redeliveryRequests >= MAX_REDELIVERY_REQUESTS && !isStandby()) {
      const text = `the broker delivers nothing from ${topic} although messages are waiting; run: pulsar-admin topics unload ${topic}`;
      this.#stall.set(new Error(text));
    }
    wait.redeliveryRequests += 1;
    redeliverAll();
  }

  /** The mark-delete position, if the broker could deliver a later message. A failed request is reported elsewhere. */
  async #markDeletePositionIfBacklog(): Promise<EntryPosition | undefined> {
    const { last, markDeletePosition } = (await this.#deps.lastMessage().catch(() => undefined)) ?? {};
    if (last === undefined || markDeletePosition === undefined) return undefined;
    const position = { ...markDeletePosition, partition: last.partition };
    return comparePositions(last, position) > 0 ? position : undefined;
  }
}
