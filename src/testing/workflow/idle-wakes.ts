// Bounds the wait for a workflow that only a signal can move on. Another workflow may send that signal, but an endless
// one would otherwise keep the test running.
import type { WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import type { DeclaredWorkflow } from '../../workflow/define/runnable-workflow.js';
import { waitsOnlyForInput } from './pending-work.js';

const MAX_IDLE_WAKES = 5_000;

export class IdleWakeCounter {
  readonly #store: WorkflowStore;
  readonly #workflows: readonly DeclaredWorkflow[];
  #progress = '';
  #count = 0;

  constructor(store: WorkflowStore, workflows: readonly DeclaredWorkflow[]) {
    this.#store = store;
    this.#workflows = workflows;
  }

  /** Call it after each jump in time. @param record undefined if the awaited workflow has not started */
  async isAtLimit(record: WorkflowRecord | undefined): Promise<boolean> {
    if (record !== undefined && !(await waitsOnlyForInput(this.#store, this.#workflows, record))) this.#count = 0;
    else if (this.#count === 0) {
      this.#progress = await this.#readProgress(record);
      this.#count = 1;
    } else if (++this.#count > MAX_IDLE_WAKES) {
      if (this.#progress === (await this.#readProgress(record))) return true;
      this.#count = 0;
    }
    return false;
  }

  /** Changes when the workflow receives a signal. */
  async #readProgress(record: WorkflowRecord | undefined): Promise<string> {
    return record === undefined ? '' : `${record.run} ${(await this.#store.read(record))?.journal.length}`;
  }
}
