// A provider outside the product, which records when each call began and ended.
import type { Clock } from 'pulsework';

export interface ProviderCall {
  readonly name: string;
  readonly key: string;
  readonly beganMs: number;
  readonly endMs: number;
}

export class MeteredProvider {
  readonly calls: ProviderCall[] = [];
  readonly #clock: () => Clock;

  constructor(clock: () => Clock) {
    this.#clock = clock;
  }

  get names(): string[] {
    return this.calls.map(({ name }) => name);
  }

  /** The call takes its whole time, even if its caller crashes. */
  call(name: string, durationMs: number, key = ''): Promise<void> {
    const beganMs = this.#clock().now();
    this.calls.push({ name, key, beganMs, endMs: beganMs + durationMs });
    return new Promise((resolve) => void this.#clock().setTimer(durationMs, resolve));
  }

  /** The most calls of one key that ran at once. */
  peakConcurrency(): number {
    return this.#peak((call) => call.endMs);
  }

  /** The most calls of one key that began in any period of this length. */
  peakRate(perMs: number): number {
    return this.#peak((call) => call.beganMs + perMs);
  }

  #peak(countsUntilMs: (call: ProviderCall) => number): number {
    let peak = 0;
    for (const calls of Map.groupBy(this.calls, ({ key }) => key).values()) {
      let counted: ProviderCall[] = [];
      for (const call of calls) {
        counted = [...counted.filter((each) => countsUntilMs(each) > call.beganMs), call];
        peak = Math.max(peak, counted.length);
      }
    }
    return peak;
  }
}
