// Detects a broker that keeps its socket open but does not answer. It only reports; `KeepAlive` decides when to disconnect.
import type { Clock, Timer } from '../../../ports/clock.js';
import type { StallSlot } from '../../../ports/stall-slot.js';
import { connectionLost } from './server-errors.js';

const TICK_MS = 1_000;
/** A broker that has not answered the ping by the following tick counts as silent. */
const PING_AT_TICK = 2;

export class SilenceWatch {
  readonly #clock: Clock;
  readonly #address: string;
  readonly #ping: () => void;
  readonly #stalls = new Set<StallSlot>();
  #ticksWithoutData = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, address: string, ping: () => void) {
    this.#clock = clock;
    this.#address = address;
    this.#ping = ping;
  }

  /** Sets `stall` while the broker is silent. A connection that nobody watches sends no extra pings. */
  add(stall: StallSlot): void {
    this.#stalls.add(stall);
    this.#timer ??= this.#clock.setTimer(TICK_MS, () => this.#tick());
  }

  /** Leaves `stall` as it is, so that it continues when a silent connection is dropped. */
  delete(stall: StallSlot): void {
    this.#stalls.delete(stall);
    if (this.#stalls.size === 0) this.stop();
  }

  heard(): void {
    if (this.#ticksWithoutData > PING_AT_TICK) for (const stall of this.#stalls) stall.clear();
    this.#ticksWithoutData = 0;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #tick(): void {
    this.#timer = this.#clock.setTimer(TICK_MS, () => this.#tick());
    this.#ticksWithoutData += 1;
    if (this.#ticksWithoutData === PING_AT_TICK) this.#ping();
    if (this.#ticksWithoutData !== PING_AT_TICK + 1) return;
    const error = connectionLost(
      `the broker at ${this.#address} does not answer pings although the connection is open; check the broker and the network`,
    );
    for (const stall of this.#stalls) stall.set(error);
  }
}
