// Tracks which workflow steps ran and which results the store recorded.
import type { WorkflowKey, WorkflowStore, WorkflowWrite, WriteAnswer } from '../../ports/workflow/workflow-store.js';
import { idempotencyKeyOf, toSendableKey } from '../../workflow/events/workflow-ids.js';
import { withOverrides } from '../faults/intercept-methods.js';

/** One execution of a step function. */
export interface StepRunRecord {
  readonly workflow: string;
  readonly id: string;
  readonly step: string;
  readonly attempt: number;
  /** The value passed to the step. It is the same for every attempt. */
  readonly idempotencyKey: string;
}

export class StepRunTracker {
  readonly runs: StepRunRecord[] = [];
  /** One message per violated invariant. */
  readonly invariantViolations: string[] = [];
  /** The number of journal entries stored. */
  journalEntryCount = 0;
  /** Idempotency keys of steps with a recorded result. */
  readonly #completedStepKeys = new Set<string>();

  recordRun(run: StepRunRecord): void {
    this.runs.push(run);
    if (this.#completedStepKeys.has(toSendableKey(run.idempotencyKey))) {
      this.invariantViolations.push(
        `${run.step} of ${run.workflow} ${run.id} ran again after its result had been recorded`,
      );
    }
  }

  /** Wraps `store` to track successful writes, even if the caller loses the response. */
  wrapStore(store: WorkflowStore): WorkflowStore {
    return withOverrides(store, { write: (key, write) => this.#writeAndTrackCompletedSteps(store, key, write) });
  }

  async #writeAndTrackCompletedSteps(
    store: WorkflowStore,
    key: WorkflowKey,
    write: WorkflowWrite,
  ): Promise<WriteAnswer> {
    const ends = write.entries.filter((entry) => entry.kind === 'completed' || entry.kind === 'failed');
    const record = ends.length > 0 ? await store.get(key) : undefined;
    const answer = await store.write(key, write);
    if (answer.writeVersion === write.expectedVersion) return answer;
    this.journalEntryCount += write.entries.length;
    if (record !== undefined) {
      for (const { at } of ends) {
        this.#completedStepKeys.add(idempotencyKeyOf({ record, idSeed: record.seed, hasSendableKeys: true }, at));
      }
    }
    return answer;
  }
}
