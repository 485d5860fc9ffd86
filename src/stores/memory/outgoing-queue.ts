// Outgoing workflow messages in write order, with their leases.
import type { OutgoingRequest, OutgoingRow, TakenOutgoing, WorkflowKey } from '../../ports/workflow-store.js';
import { keyText } from './stored-workflow.js';

interface QueuedMessage extends TakenOutgoing {
  takenBy: string | undefined;
  untilMs: number;
}

export class OutgoingQueue {
  /** By message id, in order. */
  readonly #messagesById = new Map<string, QueuedMessage>();

  add(key: WorkflowKey, rows: readonly OutgoingRow[]): void {
    for (const row of rows)
      this.#messagesById.set(row.messageId, { key, ...row, takenBy: undefined, untilMs: -Infinity });
  }

  take({ owner, nowMs, leaseMs, limit, exceptWorkflows = [] }: OutgoingRequest): readonly TakenOutgoing[] {
    /** Workflows to skip: excluded by the caller, or another worker holds an earlier message. */
    const busy = new Set(exceptWorkflows.map(keyText));
    const taken: TakenOutgoing[] = [];
    for (const waiting of this.#messagesById.values()) {
      if (taken.length === limit) break;
      const isOthers = waiting.takenBy !== undefined && waiting.takenBy !== owner && waiting.untilMs > nowMs;
      if (isOthers) busy.add(keyText(waiting.key));
      if (busy.has(keyText(waiting.key))) continue;
      waiting.takenBy = owner;
      waiting.untilMs = nowMs + leaseMs;
      taken.push({ key: waiting.key, messageId: waiting.messageId, message: waiting.message });
    }
    return taken;
  }

  remove(messageIds: readonly string[]): void {
    for (const id of messageIds) this.#messagesById.delete(id);
  }
}
