// Detects a broker that keeps its socket open but does not answer. It only reports; `KeepAlive` decides when to disconnect.
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';
import type { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { connectionLostError } from './server-errors.js';

const SILENCE_CHECK_INTERVAL_MS = 1_000;
/** A broker that has not answered the ping by the following tick counts as silent. */
const SILENT_CHECKS_BEFORE_PING = 2;

export class BrokerSilenceMonitor {
  readonly #checks: PollingLoop;
  readonly #address: string;
  readonly #ping: () => void;
  readonly #stalls = new Set<OperationStallTracker>();
  #silentCheckCount = 0;

  constructor(clock: Clock, address: string, ping: () => void) {
    this.#checks = new PollingLoop(clock, SILENCE_CHECK_INTERVAL_MS, () => this.#checkForSilence());
    this.#address = address;
    this.#ping = ping;
  }

  /** Sets `stall` while the broker is silent. A connection that nobody watches sends no extra pings. */
  add(stall: OperationStallTracker): void {
    this.#stalls.add(stall);
    this.#checks.start();
  }

  /** Leaves `stall` as it is, so that it continues when a silent connection is dropped. */
  delete(stall: OperationStallTracker): void {
    this.#stalls.delete(stall);
    if (this.#stalls.size === 0) this.stop();
  }

  heard(): void {
    if (this.#silentCheckCount > SILENT_CHECKS_BEFORE_PING) for (const stall of this.#stalls) stall.clear();
    this.#silentCheckCount = 0;
  }

  stop(): void {
    this.#checks.stop();
  }

  #checkForSilence(): void {
    this.#silentCheckCount += 1;
    if (this.#silentCheckCount === SILENT_CHECKS_BEFORE_PING) this.#ping();
    if (this.#silentCheckCount !== SILENT_CHECKS_BEFORE_PING + 1) return;
    const error = connectionLostError(
      `the broker at ${this.#address} does not answer pings although the connection is open; check the broker and the network`,
    );
    for (const stall of this.#stalls) stall.set(error);
  }
}
