// Entries parked until their delivery time (Y-05), and the one timer that wakes them. A heap by due time; the timer is
// moved earlier when an earlier due time comes (G-08), and never releases an entry early, whatever the timer does.
import { Alarm } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';
import { MinHeap } from '../base/min-heap.js';

export class DelayedPositions {
  readonly #clock: Clock;
  readonly #onDue: (positions: readonly number[]) => void;
  readonly #positionsByDueMs = new MinHeap();
  readonly #alarm: Alarm;
  #alarmDueMs = Infinity;

  constructor(clock: Clock, onDue: (positions: readonly number[]) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
    this.#alarm = new Alarm(clock, () => this.#onTimer());
  }

  get size(): number {
    return this.#positionsByDueMs.size;
  }

  add(position: number, dueMs: number): void {
    this.#positionsByDueMs.push(dueMs, position);
    this.#armTimer();
  }

  clear(): void {
    this.#positionsByDueMs.clear();
    this.#alarm.cancel();
  }

  #armTimer(): void {
    const firstMs = this.#positionsByDueMs.firstKey;
    if (firstMs === undefined || (this.#alarm.isSet && firstMs >= this.#alarmDueMs)) return;
    this.#alarmDueMs = firstMs;
    this.#alarm.set(firstMs - this.#clock.now());
  }

  #onTimer(): void {
    const now = this.#clock.now();
    const due: number[] = [];
    for (;;) {
      const { firstKey: dueMs = Infinity, firstValue: position } = this.#positionsByDueMs;
      if (dueMs > now || position === undefined) break;
      due.push(position);
      this.#positionsByDueMs.removeFirst();
    }
    this.#armTimer();
    if (due.length > 0) this.#onDue(due);
  }
}
