// The workflows that a bulk command selects may share their descendants. Without this memo, the preview of a chain would
// read each run once for every ancestor.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../events/workflow-ids.js';

/** Lasts for one preview or action. An action may keep only the answers that cannot change. */
export class ReadMemo {
  readonly #answers: Map<string, Promise<unknown>> = new Map();

  /** @param read should return a summary, because a thousand histories may not fit in memory */
  once<T>(question: string, key: WorkflowKey, read: () => Promise<T>): Promise<T> {
    const id = `${question} ${workflowKeyString(key)}`;
    if (!this.#answers.has(id)) this.#answers.set(id, read());
    return this.#answers.get(id) as Promise<T>;
  }
}
