// Knows the workflow types that a topic can cancel, and whether an event may still be on a trigger's topic.
import { minutes, seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { DelayedTimeouts } from './delayed-timeouts.js';

const MIN_CHECK_DELAY_MS = seconds(1);
const MAX_CHECK_DELAY_MS = minutes(1);

type Timeouts = Pick<DelayedTimeouts, 'holds'>;

export class CancelTriggers {
  readonly #clock: Clock;
  readonly #timeoutsByWorkflow: Map<string, Timeouts> = new Map();
  readonly #cancellable: Set<string> = new Set();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param cancels any version has a `cancelOn` trigger, which also cancels the runs of older versions */
  add(workflow: string, timeouts: Timeouts, cancels: boolean): void {
    this.#timeoutsByWorkflow.set(workflow, timeouts);
    if (cancels) this.#cancellable.add(workflow);
  }

  get isEmpty(): boolean {
    return this.#cancellable.size === 0;
  }

  has(workflow: string): boolean {
    return this.#cancellable.has(workflow);
  }

  /**
   * For the timers that no barrier of the run itself covers. Read the run afterwards, to find a stored event.
   * @returns when to ask again, or undefined if the signals and cancellations that were published before `dueMs` are stored
   */
  async delayedUntilMs({ name, id }: WorkflowKey, dueMs: number): Promise<number | undefined> {
    if ((await this.#timeoutsByWorkflow.get(name)?.holds(id, dueMs)) !== true) return undefined;
    const nowMs = this.#clock.now();
    return nowMs + Math.min(MAX_CHECK_DELAY_MS, Math.max(MIN_CHECK_DELAY_MS, nowMs - dueMs));
  }
}
