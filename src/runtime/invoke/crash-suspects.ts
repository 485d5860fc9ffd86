// Runs a message that may have crashed the worker alone, so that another crash can be attributed to it. Admission is
// first come, first served, so neither suspects nor other messages starve.
import type { AttemptStore } from '../../ports/attempt-store.js';

/** A place in the gate: waiting, then running. */
export interface RunPermit {
  /** Releases or withdraws the pass. Safe to call twice. */
  release(): void;
}

/** One gate per process and AttemptStore. It cannot hold back runtimes that do not use the store. */
export class SuspectGate {
  /** Places that run now: any number of ordinary ones, or one suspect. */
  readonly #running = new Set<QueuedPermit>();
  /** Waiting passes and their callbacks, oldest first. */
  readonly #waiting = new Map<QueuedPermit, (permit: RunPermit) => void>();
  #alone: QueuedPermit | undefined;
  #isAdmitting = false;

  /** The key of the suspect that runs alone now; undefined when none does. */
  get alone(): string | undefined {
    return this.#alone?.key;
  }

  /** Number of waiting passes. */
  get waiting(): number {
    return this.#waiting.size;
  }

  /**
   * Calls `start` once on admission, synchronously if possible. `start` must not throw. Call `leave` after the attempt
   * record is ended or deleted.
   * @param key the attempt key, for reports.
   * @param suspect whether the message must run alone.
   */
  admit(key: string, suspect: boolean, start: (permit: RunPermit) => void): RunPermit {
    const permit = new QueuedPermit(this, key, suspect);
    if (this.#waiting.size === 0 && this.#mayRun(permit)) {
      this.#take(permit);
      start(permit);
    } else {
      this.#waiting.set(permit, start);
    }
    return permit;
  }

  /** @internal */
  released(permit: QueuedPermit): void {
    if (this.#running.delete(permit)) {
      if (this.#alone === permit) this.#alone = undefined;
    } else {
      this.#waiting.delete(permit);
    }
    this.#admitWaiting();
  }

  #mayRun({ suspect }: QueuedPermit): boolean {
    return this.#alone === undefined && (!suspect || this.#running.size === 0);
  }

  #take(permit: QueuedPermit): void {
    this.#running.add(permit);
    if (permit.suspect) this.#alone = permit;
  }

  /** A callback may re-enter this method. The outer call then does the work. */
  #admitWaiting(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    // Map iteration includes entries added during the loop.
    for (const [permit, start] of this.#waiting) {
      if (!this.#mayRun(permit)) break;
      this.#waiting.delete(permit);
      this.#take(permit);
      start(permit);
    }
    this.#isAdmitting = false;
  }
}

class QueuedPermit implements RunPermit {
  readonly key: string;
  readonly suspect: boolean;
  readonly #gate: SuspectGate;
  #isReleased = false;

  constructor(gate: SuspectGate, key: string, suspect: boolean) {
    this.#gate = gate;
    this.key = key;
    this.suspect = suspect;
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#gate.released(this);
  }
}

const gates = new WeakMap<AttemptStore, SuspectGate>();

/** The gate of all runtimes of this process that write their attempts to `store`. */
export function gateOf(store: AttemptStore): SuspectGate {
  let gate = gates.get(store);
  if (gate === undefined) gates.set(store, (gate = new SuspectGate()));
  return gate;
}
