// Times one round of draining a backlog. WorkerBenchmark.java applies the same rules.
import { Stopwatch } from '../harness/stopwatch.js';
import type { Measurement } from '../harness/variant.js';

/** Timing starts after this many messages, so that it excludes subscribing and the first fill of the receiver queue. */
export const LEAD_IN_MESSAGES = 1_000;
/** A round ends after this time, or with the backlog. */
export const ROUND_MS = 600;
const MESSAGES_PER_TIME_CHECK = 50;

export class Round {
  readonly result: Promise<Measurement>;
  /** Resolves when timing starts. */
  readonly started: Promise<void>;
  readonly #backlog: number;
  readonly #durationMs: number;
  readonly #leadInMessages: number;
  readonly #stopwatch = new Stopwatch();
  #finish!: (measurement: Measurement) => void;
  #start!: () => void;
  #seen = 0;
  #endMs = Infinity;
  #isOver = false;

  constructor(backlog: number, durationMs = ROUND_MS, leadInMessages = LEAD_IN_MESSAGES) {
    this.#leadInMessages = leadInMessages;
    this.#backlog = backlog;
    this.#durationMs = durationMs;
    this.started = new Promise((resolve) => (this.#start = resolve));
    this.result = new Promise((resolve) => (this.#finish = resolve));
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Call once per validated message. */
  count(): void {
    this.#seen += 1;
    if (this.#isOver || this.#seen % MESSAGES_PER_TIME_CHECK !== 0) return;
    if (this.#seen === this.#leadInMessages) {
      this.#stopwatch.restart();
      this.#endMs = performance.now() + this.#durationMs;
      this.#start();
    } else if (this.#seen >= this.#backlog || performance.now() >= this.#endMs) {
      this.#isOver = true;
      this.#finish(this.#stopwatch.perMessage(this.#seen - this.#leadInMessages));
    }
  }
}
