// A termination that finds no workflow is published, because the workflow's start may still be on the topic. If the
// caller then starts the workflow itself, the termination must not arrive afterwards and end that run.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';

/** Limits on memory. The oldest calls are forgotten first, and have normally left the topic by then. */
const MAX_WORKFLOWS = 1_000;
const MAX_CALLS_PER_WORKFLOW = 10;

export class UnmatchedTerminations {
  readonly #callIdsByWorkflow: Map<string, readonly string[]> = new Map();

  add(key: WorkflowKey, callId: string): void {
    const calls = this.#callIdsByWorkflow;
    const text = workflowKeyString(key);
    calls.set(text, [...(calls.get(text) ?? []), callId].slice(-MAX_CALLS_PER_WORKFLOW));
    const [oldest = text] = calls.keys();
    if (calls.size > MAX_WORKFLOWS) calls.delete(oldest);
  }

  get isEmpty(): boolean {
    return this.#callIdsByWorkflow.size === 0;
  }

  /** Call before a start. If the workflow exists by now, the terminations are meant for it. @throws store errors */
  async withdraw(key: WorkflowKey, deps: IntakeDependencies): Promise<void> {
    const text = workflowKeyString(key);
    const callIds = this.#callIdsByWorkflow.get(text);
    if (callIds === undefined) return;
    if ((await deps.records.runs.getOutline(key)) === undefined) {
      for (const callId of callIds) await deps.records.receipts.add(callId);
    }
    this.#callIdsByWorkflow.delete(text);
  }
}
