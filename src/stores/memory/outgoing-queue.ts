// Outgoing workflow messages in write order, with their leases.
import type { OutgoingRequest, OutgoingRow, TakenOutgoing, WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowKeyToString } from './stored-workflow.js';

interface QueuedMessage extends TakenOutgoing {
  leaseOwner: string | undefined;
  leaseUntilMs: number;
}

export class OutgoingQueue {
  /** By message id, in order. */
  readonly #messagesById = new Map<string, QueuedMessage>();

  add(key: WorkflowKey, rows: readonly OutgoingRow[]): void {
    for (const row of rows) {
      this.#messagesById.set(row.messageId, { key, ...row, leaseOwner: undefined, leaseUntilMs: -Infinity });
    }
  }

  leaseMessages({ owner, nowMs, leaseMs, limit, exceptWorkflows = [] }: OutgoingRequest): readonly TakenOutgoing[] {
    /** Workflows to skip: excluded by the caller, or another worker holds an earlier message. */
    const busy = new Set(exceptWorkflows.map(workflowKeyToString));
    const taken: TakenOutgoing[] = [];
    for (const waiting of this.#messagesById.values()) {
      if (taken.length === limit) break;
      const isOthers = waiting.leaseOwner !== undefined && waiting.leaseOwner !== owner && waiting.leaseUntilMs > nowMs;
      if (isOthers) busy.add(workflowKeyToString(waiting.key));
      if (busy.has(workflowKeyToString(waiting.key))) continue;
      waiting.leaseOwner = owner;
      waiting.leaseUntilMs = nowMs + leaseMs;
      taken.push({ key: waiting.key, messageId: waiting.messageId, message: waiting.message });
    }
    return taken;
  }

  remove(messageIds: readonly string[]): void {
    for (const id of messageIds) this.#messagesById.delete(id);
  }
}
