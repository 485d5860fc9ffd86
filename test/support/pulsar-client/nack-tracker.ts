// A virtual-time model of the official client's nack tracker: one delay, and one timer that every nack restarts.
import type { Clock, Timer } from 'pulsework';
import type { ScriptedId } from './scripted-id.js';

const FLOOR_MS = 100;

export class NackTracker {
  readonly #delayMs: number;
  readonly #redeliver: (ids: readonly ScriptedId[]) => void;
  readonly #due = new Map<string, { readonly atMs: number; readonly id: ScriptedId }>();
  readonly #clock: Clock;
  #timer: Timer | undefined;

  constructor(delayMs: number, redeliver: (ids: readonly ScriptedId[]) => void, clock: Clock) {
    this.#clock = clock;
    this.#delayMs = Math.max(delayMs, FLOOR_MS);
    this.#redeliver = redeliver;
  }

  add(id: ScriptedId): void {
    this.#due.set(String(id), { atMs: this.#clock.now() + this.#delayMs, id });
    this.#timer?.cancel();
    this.#arm();
  }

  #arm(): void {
    this.#timer = this.#clock.setTimer(Math.floor(this.#delayMs / 3), () => this.#tick());
  }

  #tick(): void {
    this.#timer = undefined;
    const now = this.#clock.now();
    const ready = [...this.#due].filter(([, { atMs }]) => atMs <= now);
    for (const [key] of ready) this.#due.delete(key);
    if (ready.length > 0) this.#redeliver(ready.map(([, { id }]) => id));
    if (this.#due.size > 0) this.#arm();
  }
}
