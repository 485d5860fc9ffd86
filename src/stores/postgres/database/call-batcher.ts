// Combines concurrent calls of one kind into one statement, so that they share a round trip and a commit.
import { PulseworkError, type ErrorCode } from '../../../core/base/errors.js';
import type { Clock } from '../../../ports/clock.js';

/** With larger groups, the worker and the server take turns instead of working in parallel. */
const MAX_CALLS_PER_GROUP = 32;
/** A larger call runs alone, which bounds the size of a statement. */
export const MAX_GROUPED_CALL_JSON_LENGTH: number = 64 * 1024;
/** While this many groups run, new calls accumulate. */
const MAX_RUNNING_GROUPS = 2;
/** A group stops counting as running after this time, so that a dead connection delays only its own calls. */
const SLOW_GROUP_THRESHOLD_MS = 20;
/** These also fail the rest of a series, which would otherwise overtake the failed call if the outage ended. */
const SERIES_FAILURE_CODES: readonly ErrorCode[] = ['STORE_UNREACHABLE', 'STORE_FULL', 'STORE_NOT_WRITABLE'];

export interface GroupedCall {
  /** A group has at most one call for each key, because a statement can update a row only once. */
  readonly key: string;
  /** The arguments, as a JSON object. */
  readonly argumentsJson: string;
  /**
   * Consecutive calls of one series keep their order, if there are at most as many as a group holds. Two groups can run
   * at once, so a full group also takes the rest of its last series.
   */
  readonly series?: string | undefined;
}

export interface CallBatcherOptions<Call, Result> {
  readonly clock: Clock;
  /** Whether identical calls share a result. A read that has not been sent yet is as fresh as a new one. */
  readonly sharesResults?: boolean | undefined;
  /** @default 32 */
  readonly maxCallsPerGroup?: number | undefined;
  /** Whether a call waits for a queued call with its key, and shares its failure. Otherwise it runs alone at once. */
  readonly keepsKeyOrder?: boolean | undefined;
  /** Resolves in the next turn of the real event loop. */
  readonly nextTick: () => Promise<void>;
  /** Runs the calls atomically, and returns their results in order. A call without a result is then run alone. */
  readonly runBatch: (calls: readonly Call[]) => Promise<readonly (Result | undefined)[]>;
  readonly runSingle: (call: Call) => Promise<Result>;
}

interface QueuedCall<Call, Result> {
  readonly call: Call;
  readonly result: Promise<Result>;
  readonly resolve: (result: Result | Promise<Result>) => void;
}

export class CallBatcher<Call extends GroupedCall, Result> {
  readonly #options: CallBatcherOptions<Call, Result>;
  readonly #queuedCallByKey: Map<string, QueuedCall<Call, Result>> = new Map();
  #runningGroupCount = 0;
  #isFlushScheduled = false;

  constructor(options: CallBatcherOptions<Call, Result>) {
    this.#options = options;
  }

  run(call: Call): Promise<Result> {
    const queued = this.#queuedCallByKey.get(call.key);
    if (this.#options.sharesResults === true && queued?.call.argumentsJson === call.argumentsJson) return queued.result;
    if (this.#options.keepsKeyOrder === true && queued !== undefined) return queued.result.then(() => this.run(call));
    if (call.argumentsJson.length > MAX_GROUPED_CALL_JSON_LENGTH || queued !== undefined) {
      return this.#options.runSingle(call);
    }
    let resolve!: QueuedCall<Call, Result>['resolve'];
    const result = new Promise<Result>((settle) => (resolve = settle));
    this.#queuedCallByKey.set(call.key, { call, result, resolve });
    this.#scheduleFlush();
    return result;
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#queuedCallByKey.size === 0 || this.#runningGroupCount >= MAX_RUNNING_GROUPS) {
      return;
    }
    this.#isFlushScheduled = true;
    void this.#options.nextTick().then(() => {
      this.#isFlushScheduled = false;
      while (this.#queuedCallByKey.size > 0 && this.#runningGroupCount < MAX_RUNNING_GROUPS) {
        void this.#runGroup(this.#takeGroup());
      }
    });
  }

  #takeGroup(): readonly QueuedCall<Call, Result>[] {
    const { maxCallsPerGroup = MAX_CALLS_PER_GROUP } = this.#options;
    const group: QueuedCall<Call, Result>[] = [];
    for (const [key, waiting] of this.#queuedCallByKey) {
      const maxCalls = isSameSeries(group.at(-1)?.call, waiting.call) ? 2 * maxCallsPerGroup : maxCallsPerGroup;
      if (group.length >= maxCalls) break;
      this.#queuedCallByKey.delete(key);
      group.push(waiting);
    }
    return group;
  }

  async #runGroup(group: readonly QueuedCall<Call, Result>[]): Promise<void> {
    const { runBatch, runSingle } = this.#options;
    const release = this.#countGroupAsRunning();
    try {
      const results = await runBatch(group.map(({ call }) => call));
      for (const [index, { call, resolve }] of group.entries()) resolve(results[index] ?? runSingle(call));
    } catch (error) {
      // After a lost connection, the group may have committed. Any other error may be the fault of a single call.
      const isOutage = error instanceof PulseworkError && error.code === 'STORE_UNREACHABLE';
      if (isOutage) for (const { resolve } of group) resolve(Promise.reject(error));
      else this.#runSingly(group);
    } finally {
      release();
    }
  }

  #runSingly(group: readonly QueuedCall<Call, Result>[]): void {
    for (const [index, { call, resolve }] of group.entries()) {
      const run = (): Promise<Result> => this.#options.runSingle(call);
      const runAfterError = (error: unknown): Promise<Result> =>
        error instanceof PulseworkError && SERIES_FAILURE_CODES.includes(error.code) ? Promise.reject(error) : run();
      const previous = group[index - 1];
      const continuesSeries = previous !== undefined && isSameSeries(previous.call, call);
      resolve(continuesSeries ? previous.result.then(run, runAfterError) : run());
    }
  }

  /** Counts a group as running until it is slow or the returned function is called. */
  #countGroupAsRunning(): () => void {
    let isCounted = true;
    const release = (): void => {
      if (!isCounted) return;
      isCounted = false;
      timer.cancel();
      this.#runningGroupCount -= 1;
      this.#scheduleFlush();
    };
    const timer = this.#options.clock.setTimer(SLOW_GROUP_THRESHOLD_MS, release);
    this.#runningGroupCount += 1;
    return release;
  }
}

function isSameSeries(previous: GroupedCall | undefined, { series }: GroupedCall): boolean {
  return series !== undefined && series === previous?.series;
}
