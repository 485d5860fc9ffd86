// Runs a message that may have crashed the worker alone, so that another crash can be attributed to it. Admission is
// first come, first served, so neither suspects nor other messages starve. Long runs would stop the whole worker, so the
// gate can be relaxed: a suspect then excludes only the messages of its own group.
import type { AttemptStore } from '../../ports/attempt-store.js';

/** A place in the gate: waiting, then running. */
export interface RunPermit {
  /** Releases or withdraws the permit. Safe to call twice. */
  release(): void;
}

/** One gate per process and AttemptStore. It cannot hold back runtimes that do not use the store. */
export class CrashIsolationGate {
  readonly #runningPermits = new Set<QueuedPermit>();
  /** Waiting permits and their callbacks, oldest first. */
  readonly #waitingPermits = new Map<QueuedPermit, (permit: RunPermit) => void>();
  readonly #runningSuspects = new Set<QueuedPermit>();
  #isRelaxed = false;
  #isAdmitting = false;

  /** Number of waiting permits. */
  get waitingCount(): number {
    return this.#waitingPermits.size;
  }

  /**
   * Calls `start` once on admission, synchronously if possible. `start` must not throw. Call `release` after the attempt
   * record is ended or deleted.
   * @param suspect whether the message must run alone.
   * @param group applies while the gate is relaxed. A message without a group belongs to all groups.
   */
  requestPermit(suspect: boolean, start: (permit: RunPermit) => void, group?: string): RunPermit {
    const permit = new QueuedPermit(this, suspect, group);
    if (this.#waitingPermits.size === 0 && this.#mayRun(permit)) {
      this.#markRunning(permit);
      start(permit);
    } else {
      this.#waitingPermits.set(permit, start);
      if (this.#isRelaxed) this.#admitWaiting();
    }
    return permit;
  }

  /** Lets the groups run beside each other until no suspect is left. */
  relax(): void {
    if (this.#isRelaxed) return;
    this.#isRelaxed = true;
    this.#admitWaiting();
  }

  /** @internal */
  onPermitReleased(permit: QueuedPermit): void {
    if (this.#runningPermits.delete(permit)) this.#runningSuspects.delete(permit);
    else this.#waitingPermits.delete(permit);
    this.#admitWaiting();
    if (this.#runningSuspects.size + this.#waitingPermits.size === 0) this.#isRelaxed = false;
  }

  #mayRun({ isCrashSuspect, group }: QueuedPermit): boolean {
    for (const other of isCrashSuspect ? this.#runningPermits : this.#runningSuspects) {
      if (!this.#isRelaxed || group === undefined || (other.group ?? group) === group) return false;
    }
    return true;
  }

  #markRunning(permit: QueuedPermit): void {
    this.#runningPermits.add(permit);
    if (permit.isCrashSuspect) this.#runningSuspects.add(permit);
  }

  /** A callback may re-enter this method. The outer call then does the work. */
  #admitWaiting(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    for (let next = this.#findAdmissible(); next !== undefined; next = this.#findAdmissible()) {
      const [permit, start] = next;
      this.#waitingPermits.delete(permit);
      this.#markRunning(permit);
      start(permit);
    }
    this.#isAdmitting = false;
  }

  /** No permit overtakes an earlier one of its group. */
  #findAdmissible(): readonly [QueuedPermit, (permit: RunPermit) => void] | undefined {
    const blockedGroups: string[] = [];
    for (const [permit, start] of this.#waitingPermits) {
      const { group } = permit;
      if (group !== undefined && blockedGroups.includes(group)) continue;
      if (this.#mayRun(permit)) return [permit, start];
      if (!this.#isRelaxed || group === undefined) break;
      blockedGroups.push(group);
    }
    return undefined;
  }
}

class QueuedPermit implements RunPermit {
  readonly isCrashSuspect: boolean;
  readonly group: string | undefined;
  readonly #gate: CrashIsolationGate;
  #isReleased = false;

  constructor(gate: CrashIsolationGate, suspect: boolean, group: string | undefined) {
    this.group = group;
    this.#gate = gate;
    this.isCrashSuspect = suspect;
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#gate.onPermitReleased(this);
  }
}

const gatesByStore = new WeakMap<AttemptStore, CrashIsolationGate>();

/** The gate of all runtimes of this process that write their attempts to `store`. */
export function crashIsolationGateOf(store: AttemptStore): CrashIsolationGate {
  return gatesByStore.getOrInsertComputed(store, () => new CrashIsolationGate());
}
