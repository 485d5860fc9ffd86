// The latest heartbeat of each open step. Heartbeats are stored in the workflow's `waits`, which each write replaces,
// so a long step does not grow the journal.
import type { StepHeartbeat, StreamCheckpoint, WorkflowWait } from '../../../core/formats/workflow-journal.js';
import type { Command } from '../../execution/command.js';

export class StepHeartbeats {
  #waitByCommandIndex: Map<number, WorkflowWait> | undefined;
  /** Whether a heartbeat is waiting for a write. */
  hasUnsavedHeartbeat = false;

  restore(waits: readonly WorkflowWait[]): void {
    for (const { command: kind, name, heartbeat } of waits) {
      if (heartbeat !== undefined) this.set({ kind, name }, heartbeat);
    }
  }

  get({ at }: Command): StepHeartbeat | undefined {
    return this.#waitByCommandIndex?.get(at)?.heartbeat;
  }

  set({ kind, name }: Pick<Command, 'kind' | 'name'>, heartbeat: StepHeartbeat): void {
    (this.#waitByCommandIndex ??= new Map()).set(heartbeat.at, { command: kind, name, heartbeat });
  }

  /** Adds a checkpoint to the step's heartbeat, if there are both. */
  setCheckpoint(command: Command, checkpoint: StreamCheckpoint | undefined): void {
    const heartbeat = this.get(command);
    if (heartbeat !== undefined && checkpoint !== undefined) this.set(command, { ...heartbeat, checkpoint });
  }

  /** The waits that a workflow must keep while it cannot run. */
  get waitsWithHeartbeat(): readonly WorkflowWait[] {
    return [...(this.#waitByCommandIndex?.values() ?? [])];
  }

  /** Adds the heartbeats to `waits`, which describe the first commands of `open`. Forgets those of settled steps. */
  attachToWaits(waits: readonly WorkflowWait[], open: readonly Command[]): readonly WorkflowWait[] {
    const known = this.#waitByCommandIndex;
    this.hasUnsavedHeartbeat = false;
    if (known === undefined) return waits;
    const all = open.flatMap(({ at }, i) => {
      const own = known.get(at);
      return own === undefined ? (waits[i] ?? []) : { ...waits[i], ...own };
    });
    this.#waitByCommandIndex = undefined;
    this.restore(all);
    return all;
  }
}
