// Notices `aroundPublish` hooks that hold a lock while they wait in `next`. Such hooks cannot run together, because a
// later message can take the lock that an earlier one needs. Every outcome would then wait until its hooks give way.
import { minutes, seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';

/** How long a hook waits in `next` for an earlier message before it gives way. */
const MAX_WAIT_MS = seconds(5);
/** A hook that was held up, and proceeds this soon after another one gave way, probably waited for its lock. */
const HANDOVER_MS = seconds(1);
/** The suspicion expires, because a slow hook can also finish at that moment by chance. */
const SUSPICION_MS = minutes(5);

export class HookLockDetector {
  readonly #clock: Clock;
  #gaveWayMs = -Infinity;
  #suspectedUntilMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get suspectsLock(): boolean {
    return this.#clock.elapsedMs() < this.#suspectedUntilMs;
  }

  get maxWaitMs(): number {
    return this.suspectsLock ? 0 : MAX_WAIT_MS;
  }

  onGaveWay(): void {
    this.#gaveWayMs = this.#clock.elapsedMs();
  }

  /** Call when a hook calls `next`. @param startedMs when the hooks of its message started */
  onNext(startedMs: number): void {
    const nowMs = this.#clock.elapsedMs();
    const wasHeldUp = this.#gaveWayMs - startedMs > HANDOVER_MS;
    if (wasHeldUp && nowMs - this.#gaveWayMs < HANDOVER_MS) this.#suspectedUntilMs = nowMs + SUSPICION_MS;
  }
}
