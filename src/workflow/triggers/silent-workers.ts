// Decides how long the other workers count as behind after their latest voucher. Only the time in which this worker has
// reached the store and the broker counts, because nobody can vouch during an outage.
import { minutes, seconds } from '../../core/base/options.js';
import { isVoucher, type OwnedLag, type TriggerLag } from './shared-lags.js';

/** With its default keep-alive, a broker hands on the messages of a silent consumer within a minute. */
const MAX_SILENCE_MS = minutes(2);
/** After a longer time without a read, this worker was frozen itself, or the test kit has skipped its polls. */
const MAX_READ_INTERVAL_MS = seconds(90);

interface Silence {
  readonly vouchedMs: number;
  readonly sinceMs: number;
}

export class SilentWorkers {
  #silenceByOwner: Map<string, Silence> = new Map();
  #readMs = -Infinity;

  onOutage(): void {
    this.#silenceByOwner.clear();
  }

  /** @param others the stored entries of the other workers */
  onRead(others: readonly OwnedLag[], nowMs: number): void {
    if (nowMs - this.#readMs > MAX_READ_INTERVAL_MS) this.onOutage();
    this.#readMs = nowMs;
    const silences = others
      .filter(isVoucher)
      .map((voucher) => [voucher.owner, this.#silenceOf(voucher, nowMs)] as const);
    this.#silenceByOwner = new Map(silences);
  }

  /** Returns the entries that still count. The lags of a worker last as long as its voucher, which relies on them. */
  select(others: readonly OwnedLag[], nowMs: number): readonly OwnedLag[] {
    const vouchers = others.filter((lag) => isVoucher(lag) && this.toLag(lag, nowMs).expiresAtMs > nowMs);
    const awaited = new Set(vouchers.map(({ owner }) => owner));
    return others.filter((lag) => awaited.has(lag.owner) || (!isVoucher(lag) && lag.expiresAtMs > nowMs));
  }

  /** A worker is behind on everything after its voucher. */
  toLag(voucher: OwnedLag, nowMs: number): TriggerLag {
    const { vouchedMs, sinceMs } = this.#silenceOf(voucher, nowMs);
    const expiresAtMs = Math.min(voucher.expiresAtMs, sinceMs + MAX_SILENCE_MS);
    return { reason: 'silent worker', publishedMs: vouchedMs, sinceMs, expiresAtMs };
  }

  #silenceOf({ owner, publishedMs: vouchedMs }: OwnedLag, nowMs: number): Silence {
    const known = this.#silenceByOwner.get(owner);
    return known?.vouchedMs === vouchedMs ? known : { vouchedMs, sinceMs: nowMs };
  }
}
