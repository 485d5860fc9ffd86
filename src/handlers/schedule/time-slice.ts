// Limits how long handlers keep starting within one turn of the event loop. Handlers that never wait for I/O would
// otherwise delay timers, keep-alives and their own acknowledgements until the receiver queue is empty.
import type { Clock } from '../../ports/clock.js';

const MAX_TIME_SLICE_MS = 5;
/** The turns of a busy worker are long, so the usual slice would give urgent messages too little of its time. */
const MAX_URGENT_TIME_SLICE_MS = 50;

export class TimeSlice {
  readonly #clock: Clock;
  readonly #wakeConsumerLoop: () => void;
  readonly #countUrgentMessages: (() => number) | undefined;
  #urgentCountAtStart: number | undefined;
  #startedMs: number;
  #state: 'idle' | 'running' | 'over' = 'idle';

  constructor(clock: Clock, wakeConsumerLoop: () => void, countUrgentMessages: (() => number) | undefined) {
    this.#clock = clock;
    this.#wakeConsumerLoop = wakeConsumerLoop;
    this.#countUrgentMessages = countUrgentMessages;
    this.#startedMs = clock.now();
  }

  get isExhausted(): boolean {
    return this.#state === 'over';
  }

  /** Whether another handler may start. If not, `wakeConsumerLoop` is called in the next turn. */
  allowsHandlerStart(nowMs: number): boolean {
    if (this.#state === 'idle' && nowMs !== this.#startedMs) this.#start(nowMs);
    else if (nowMs - this.#startedMs >= this.#limitMs) this.#state = 'over';
    return !this.isExhausted;
  }

  get #limitMs(): number {
    return this.#countUrgentMessages?.() === this.#urgentCountAtStart ? MAX_TIME_SLICE_MS : MAX_URGENT_TIME_SLICE_MS;
  }

  #start(nowMs: number): void {
    this.#state = 'running';
    this.#startedMs = nowMs;
    this.#urgentCountAtStart = this.#countUrgentMessages?.();
    this.#clock.nextTurn(() => {
      const wasOver = this.isExhausted;
      this.#state = 'idle';
      if (wasOver) this.#wakeConsumerLoop();
    });
  }
}
