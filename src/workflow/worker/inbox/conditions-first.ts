// Lets a met `flow.condition` overtake a result that is ready, such as that of a publish. The turn of that result could
// otherwise end the state that the condition waits for.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { Execution } from '../../execution/execution.js';
import { metConditionEntry } from '../commands/command-results.js';

/** How many new conditions may overtake one result. A loop over a condition that is always met must not starve it. */
const MAX_CHAINED_CONDITIONS = 100;

export class ConditionsFirst {
  /** The number of commands when the result became the next input. */
  #commandCount: number | undefined;
  #chainedCount = 0;

  /** Returns the entry that the code must receive before the result, if there is one. */
  next(execution: Execution, atMs: number): JournalEntry | undefined {
    // The retry of an older journal format could not repeat this order.
    if (execution.isOver || !execution.has('recordsDecisions')) return undefined;
    const earlierRun = execution.resultsFromEarlierRun;
    // A retry or fork repeats the order of the earlier run, instead of checking its conditions.
    if (earlierRun?.isActive === true) {
      return earlierRun.current?.awaits === 'condition' ? earlierRun.nextEntry(atMs) : undefined;
    }
    // A met condition often ends the run, which would cut off a handler that only has to publish and answer.
    if (execution.open.some(({ kind, isOfHandler }) => isOfHandler && kind === 'publish')) return undefined;
    this.#commandCount ??= execution.commands.length;
    const entry = metConditionEntry(execution, atMs);
    if (entry === undefined || entry.at < this.#commandCount) return entry;
    this.#chainedCount += 1;
    return this.#chainedCount <= MAX_CHAINED_CONDITIONS ? entry : undefined;
  }

  /** Call when the code receives the result. */
  onResult(): void {
    this.#commandCount = undefined;
    this.#chainedCount = 0;
  }
}
