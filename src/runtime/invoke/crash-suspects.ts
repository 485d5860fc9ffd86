// Runs a message that may have crashed the worker alone, so that another crash can be attributed to it. Admission is
// first come, first served, so neither suspects nor other messages starve.
import type { AttemptStore } from '../../ports/attempt-store.js';

/** A place in the gate: waiting, then running. */
export interface Pass {
  /** Releases or withdraws the pass. Safe to call twice. */
  leave(): void;
}

/** One gate per process and AttemptStore. It cannot hold back runtimes that do not use the store. */
export class SuspectGate {
  /** Places that run now: any number of ordinary ones, or one suspect. */
  readonly #running = new Set<Place>();
  /** Waiting passes and their callbacks, oldest first. */
  readonly #waiting = new Map<Place, (pass: Pass) => void>();
  #alone: Place | undefined;
  #opening = false;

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
  admit(key: string, suspect: boolean, start: (pass: Pass) => void): Pass {
    const place = new Place(this, key, suspect);
    if (this.#waiting.size === 0 && this.#mayRun(place)) {
      this.#take(place);
      start(place);
    } else {
      this.#waiting.set(place, start);
    }
    return place;
  }

  /** @internal */
  left(place: Place): void {
    if (this.#running.delete(place)) {
      if (this.#alone === place) this.#alone = undefined;
    } else {
      this.#waiting.delete(place);
    }
    this.#letIn();
  }

  #mayRun({ suspect }: Place): boolean {
    return this.#alone === undefined && (!suspect || this.#running.size === 0);
  }

  #take(place: Place): void {
    this.#running.add(place);
    if (place.suspect) this.#alone = place;
  }

  /** A callback may re-enter this method. The outer call then does the work. */
  #letIn(): void {
    if (this.#opening) return;
    this.#opening = true;
    // Map iteration includes entries added during the loop.
    for (const [place, start] of this.#waiting) {
      if (!this.#mayRun(place)) break;
      this.#waiting.delete(place);
      this.#take(place);
      start(place);
    }
    this.#opening = false;
  }
}

class Place implements Pass {
  readonly key: string;
  readonly suspect: boolean;
  readonly #gate: SuspectGate;
  #left = false;

  constructor(gate: SuspectGate, key: string, suspect: boolean) {
    this.#gate = gate;
    this.key = key;
    this.suspect = suspect;
  }

  leave(): void {
    if (this.#left) return;
    this.#left = true;
    this.#gate.left(this);
  }
}

const gates = new WeakMap<AttemptStore, SuspectGate>();

/** The gate of all runtimes of this process that write their attempts to `store`. */
export function gateOf(store: AttemptStore): SuspectGate {
  let gate = gates.get(store);
  if (gate === undefined) gates.set(store, (gate = new SuspectGate()));
  return gate;
}
