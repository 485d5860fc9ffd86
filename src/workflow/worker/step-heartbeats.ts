// The latest heartbeat of each open step. Heartbeats are stored in the workflow's `waits`, which each write replaces,
// so a long step does not grow the journal.
import type { StepHeartbeat, WorkflowWait } from '../../core/records/workflow-journal.js';
import type { Command } from '../replay/command.js';

export class StepHeartbeats {
  #byCommand: Map<number, WorkflowWait> | undefined;
  /** Whether a heartbeat is waiting for a write. */
  needsWrite = false;

  restore(waits: readonly WorkflowWait[]): void {
    for (const { command: kind, name, heartbeat } of waits)
      if (heartbeat !== undefined) this.set({ kind, name }, heartbeat);
  }

  get({ at }: Command): StepHeartbeat | undefined {
    return this.#byCommand?.get(at)?.heartbeat;
  }

  set({ kind, name }: Pick<Command, 'kind' | 'name'>, heartbeat: StepHeartbeat): void {
    (this.#byCommand ??= new Map()).set(heartbeat.at, { command: kind, name, heartbeat });
  }

  /** The waits that a workflow must keep while it cannot run. */
  get waits(): readonly WorkflowWait[] {
    return [...(this.#byCommand?.values() ?? [])];
  }

  /** Adds the heartbeats to `waits`, which describe the first commands of `open`. Forgets those of settled steps. */
  attachToWaits(waits: readonly WorkflowWait[], open: readonly Command[]): readonly WorkflowWait[] {
    const known = this.#byCommand;
    this.needsWrite = false;
    if (known === undefined) return waits;
    const all = open.flatMap(({ at }, i) => {
      const own = known.get(at);
      return own === undefined ? (waits[i] ?? []) : { ...waits[i], ...own };
    });
    this.#byCommand = undefined;
    this.restore(all);
    return all;
  }
}
