// The clock of a simulated process. Its timers stop when the process crashes.
import type { Clock, Timer } from '../../ports/clock.js';

export class CrashableClock implements Clock {
  readonly #clock: Clock;
  #hasCrashed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasCrashed(): boolean {
    return this.#hasCrashed;
  }

  crash(): void {
    this.#hasCrashed = true;
  }

  now(): number {
    return this.#clock.now();
  }

  elapsedMs(): number {
    return this.#clock.elapsedMs();
  }

  setTimer(delayMs: number, run: () => void): Timer {
    return this.#clock.setTimer(delayMs, () => this.#runUnlessCrashed(run));
  }

  nextTurn(run: () => void): void {
    this.#clock.nextTurn(() => this.#runUnlessCrashed(run));
  }

  waitUnlessStopped(work: Promise<void>): Promise<void> {
    // A crashed process must not continue.
    return this.#clock.waitUnlessStopped?.(work).then(() => (this.#hasCrashed ? work : undefined)) ?? work;
  }

  #runUnlessCrashed(run: () => void): void {
    if (!this.#hasCrashed) run();
  }
}
