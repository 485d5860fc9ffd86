// A worker's silence does not mean that it has caught up. Each worker therefore stores a *voucher*: the time up to which
// it has stored the trigger messages that it has received, apart from those that its lags name. It renews the voucher
// regularly, and whenever a timer waits for that.
import { hours, seconds } from '../../core/base/options.js';
import { Alarm, type Timers } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { TriggerLag } from './shared-lags.js';
import type { TriggerPositions } from './trigger-positions.js';

/** After an answer of the broker, the messages before it need this long to reach their handler. */
const SETTLE_MS = seconds(2);
const POLL_INTERVAL_MS = seconds(5);
/** The test kit scans this rarely, so that it can jump over long waits. */
const MIN_SCAN_INTERVAL_WITHOUT_POLLS_MS = hours(1);
const RENEWAL_INTERVAL_MS = seconds(30);
/** Other workers remove the voucher of a silent worker. This limit applies if none of them knows vouchers. */
const VOUCHER_TTL_MS = hours(24);
/** The workers that take over the messages of a stopped one vouch within this time. */
const HANDOVER_MS = POLL_INTERVAL_MS + SETTLE_MS + seconds(1);

interface VouchingOptions {
  readonly clock: Clock;
  readonly pollTimers: Timers;
  readonly scanIntervalMs: number;
  readonly positions: TriggerPositions;
  /** Reads what the other workers wait for. Never rejects. */
  poll(): Promise<unknown>;
  onChanged(): void;
  onBrokerOutage(): void;
}

export class TriggerVouching {
  readonly #options: VouchingOptions;
  readonly #nextPoll: Alarm;
  readonly #settled: Alarm;
  /** A new worker may receive messages of any age. */
  #vouchedMs = 0;
  /** The time up to which this worker's timers need the vouchers of all workers. */
  #wantedMs = 0;
  /** Set from a question to the broker until its voucher. */
  #askedMs: number | undefined;
  #isClosed = false;

  constructor(options: VouchingOptions) {
    this.#options = options;
    this.#nextPoll = new Alarm(options.pollTimers, () => void this.#poll());
    this.#settled = new Alarm(options.clock, () => {
      this.#vouchedMs = this.#askedMs ?? this.#vouchedMs;
      this.#askedMs = undefined;
      options.onChanged();
    });
  }

  /** The entry for the shared list. Its empty `ids` make the workers of release 2.0 keep it and ignore it. */
  get voucher(): TriggerLag {
    const nowMs = this.#options.clock.now();
    const expiresAtMs = nowMs + (this.#isClosed ? HANDOVER_MS : VOUCHER_TTL_MS);
    return { ...this.lag, expiresAtMs, ids: [], wantedMs: this.#wantedMs };
  }

  /** This worker too is behind on everything after its voucher. */
  get lag(): TriggerLag {
    const sinceMs = this.#askedMs ?? this.#options.clock.now();
    return { reason: 'silent worker', publishedMs: this.#vouchedMs, sinceMs, expiresAtMs: Infinity };
  }

  /** Call once the subscriptions are open. */
  start(): void {
    void this.#vouch();
    this.#nextPoll.set(this.#pollIntervalMs);
  }

  /** Asks all workers for a voucher that covers `dueMs`. */
  request(dueMs: number): void {
    if (dueMs <= this.#wantedMs) return;
    this.#wantedMs = dueMs;
    this.#options.onChanged();
  }

  /** @param others the entries of the other workers */
  renewIfNeeded(others: readonly TriggerLag[]): void {
    const nowMs = this.#options.clock.now();
    const wantedMs = Math.max(this.#wantedMs, ...others.map((lag) => lag.wantedMs ?? 0));
    if (this.#askedMs !== undefined) {
      if (nowMs - this.#askedMs >= RENEWAL_INTERVAL_MS) this.#options.onBrokerOutage();
    } else if (this.#vouchedMs < wantedMs || nowMs - this.#vouchedMs >= RENEWAL_INTERVAL_MS) void this.#vouch();
  }

  close(): void {
    this.#isClosed = true;
    this.#nextPoll.close();
    this.#settled.close();
  }

  get #pollIntervalMs(): number {
    const { scanIntervalMs } = this.#options;
    return scanIntervalMs >= MIN_SCAN_INTERVAL_WITHOUT_POLLS_MS ? scanIntervalMs : POLL_INTERVAL_MS;
  }

  async #poll(): Promise<void> {
    await this.#options.poll();
    this.#nextPoll.set(this.#pollIntervalMs);
  }

  /** The broker's answer keeps a thawed or disconnected worker from vouching for messages that it has not read. */
  async #vouch(): Promise<void> {
    this.#askedMs = this.#options.clock.now();
    if (await this.#options.positions.isBrokerAnswering()) this.#settled.set(SETTLE_MS);
    else {
      this.#askedMs = undefined;
      this.#options.onBrokerOutage();
    }
  }
}
