// Counts what the starts of a replay do to workflows.
import type { WorkflowKey, WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { messagesIn } from '../../../../workflow/storage/events/event-ids.js';
import type { ReplayWorkflowCounts } from '../types.js';
import { MAX_WORKFLOW_IDS } from './newest-starts.js';

/** `unfinished`: the start is ignored, because the run that it should replace has not ended. */
export type StartEffect = 'started' | 'replaced' | 'ignored' | 'unfinished';

/** The name of each signal and update of a run. The history has an update twice: when it begins, and with its answer. */
export function signalNamesIn(history: WorkflowSnapshot): string[] {
  return [...new Map(messagesIn(history).map(({ eventId, name }) => [`${name}/${eventId}`, name])).values()];
}

export class WorkflowTally {
  readonly starts: Record<StartEffect, number> = { started: 0, replaced: 0, ignored: 0, unfinished: 0 };
  /** The signals that the replaced runs had received. */
  readonly signalCountByName: Map<string, number> = new Map();
  readonly replacedRuns: WorkflowKey[] = [];

  /** @param signals the name of each signal that the earlier run has received */
  add(effect: StartEffect, run?: WorkflowKey, signals: readonly string[] = []): void {
    this.starts[effect] += 1;
    if (effect !== 'replaced' || run === undefined) return;
    if (this.replacedRuns.length < MAX_WORKFLOW_IDS) this.replacedRuns.push({ name: run.name, id: run.id });
    for (const name of signals) this.signalCountByName.set(name, (this.signalCountByName.get(name) ?? 0) + 1);
  }

  get counts(): ReplayWorkflowCounts {
    const { started, replaced, ignored, unfinished } = this.starts;
    const signalsNeeded = [...this.signalCountByName.values()].reduce((sum, count) => sum + count, 0);
    return { runsStarted: started, runsReplaced: replaced, startsIgnored: ignored + unfinished, signalsNeeded };
  }
}
