// Lets the processes that share a store wake each other's workflows without waiting for the broker.
import type { WorkflowKey } from './workflow-store.js';

export interface WakeUpChannel {
  /**
   * Tells one worker that a workflow is due. Never rejects.
   * @param fallBack called if no worker could be told, and later if the workflow has not been taken
   */
  send(key: WorkflowKey, nowMs: number, fallBack: (isLate: boolean) => Promise<void>): Promise<void>;
  /**
   * Says that `send` follows if the workflow is started now. The store may then tell the worker in the round trip of the
   * start, and `send` does not repeat that.
   * @returns the function to call after that `send`, or instead of it
   */
  expectStart(key: WorkflowKey): () => void;
  /** Receives a share of the wake-ups for these workflow types. @returns the function that stops receiving */
  receive(names: readonly string[], listener: (key: WorkflowKey) => void): () => void;
}
