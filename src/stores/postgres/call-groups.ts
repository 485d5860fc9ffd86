// Combines concurrent calls of one kind into one statement, so that they share a round trip and a commit.
import { PulseworkError } from '../../core/base/errors.js';
import type { Clock } from '../../ports/clock.js';

/** With larger groups, the worker and the server take turns instead of working in parallel. */
const MAX_CALLS = 32;
/** A larger call runs alone, which bounds the size of a statement. */
const MAX_CALL_CHARACTERS = 64 * 1024;
/** While this many groups run, new calls accumulate. */
const MAX_RUNNING = 2;
/** A group stops counting as running after this time, so that a dead connection delays only its own calls. */
const SLOW_MS = 20;

export interface GroupedCall {
  /** A group has at most one call for each key, because a statement can update a row only once. */
  readonly key: string;
  /** The arguments, as a JSON object. */
  readonly json: string;
}

export interface CallGroupsOptions<Call, Result> {
  readonly clock: Clock;
  /** Resolves in the next turn of the real event loop. */
  readonly turn: () => Promise<void>;
  /** Runs the calls atomically, and returns their results in order. A call without a result is then run alone. */
  readonly together: (calls: readonly Call[]) => Promise<readonly (Result | undefined)[]>;
  readonly alone: (call: Call) => Promise<Result>;
}

interface Waiting<Call, Result> {
  readonly call: Call;
  readonly resolve: (result: Result | Promise<Result>) => void;
}

export class CallGroups<Call extends GroupedCall, Result> {
  readonly #options: CallGroupsOptions<Call, Result>;
  readonly #waiting: Map<string, Waiting<Call, Result>> = new Map();
  #running = 0;
  #isScheduled = false;

  constructor(options: CallGroupsOptions<Call, Result>) {
    this.#options = options;
  }

  run(call: Call): Promise<Result> {
    if (call.json.length > MAX_CALL_CHARACTERS || this.#waiting.has(call.key)) return this.#options.alone(call);
    return new Promise((resolve) => {
      this.#waiting.set(call.key, { call, resolve });
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0 || this.#running >= MAX_RUNNING) return;
    this.#isScheduled = true;
    void this.#options.turn().then(() => {
      this.#isScheduled = false;
      while (this.#waiting.size > 0 && this.#running < MAX_RUNNING) void this.#runGroup(this.#take());
    });
  }

  #take(): readonly Waiting<Call, Result>[] {
    const group: Waiting<Call, Result>[] = [];
    for (const [key, waiting] of this.#waiting) {
      this.#waiting.delete(key);
      if (group.push(waiting) === MAX_CALLS) break;
    }
    return group;
  }

  async #runGroup(group: readonly Waiting<Call, Result>[]): Promise<void> {
    const { together, alone } = this.#options;
    const release = this.#markRunning();
    try {
      const results = await together(group.map(({ call }) => call));
      for (const [index, { call, resolve }] of group.entries()) resolve(results[index] ?? alone(call));
    } catch (error) {
      // After a lost connection, the group may have committed. Any other error may be the fault of a single call.
      const isOutage = error instanceof PulseworkError && error.code === 'STORE_UNREACHABLE';
      for (const { call, resolve } of group) resolve(isOutage ? Promise.reject(error) : alone(call));
    } finally {
      release();
    }
  }

  /** Counts a group as running until it is slow or the returned function is called. */
  #markRunning(): () => void {
    let isCounted = true;
    const release = (): void => {
      if (!isCounted) return;
      isCounted = false;
      timer.cancel();
      this.#running -= 1;
      this.#schedule();
    };
    const timer = this.#options.clock.setTimer(SLOW_MS, release);
    this.#running += 1;
    return release;
  }
}
