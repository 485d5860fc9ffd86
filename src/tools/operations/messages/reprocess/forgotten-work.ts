// Finds the messages whose record of finished work may be gone. Without `again`, a replay must not run them.
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import type { EventMessage } from '../../../../workflow/events/event-message.js';

const REMEDY = 'To run them anyway, use "again" (--again)';

/** A trigger, or the handler of a workflow type's own topic. */
export interface WorkflowIntake {
  /** How long the store keeps an ended workflow. */
  readonly retentionMs: number;
  /** Undefined if the handler cannot read the message. */
  eventsOf(message: ReceivedMessage): Promise<readonly EventMessage[] | undefined>;
  deletedMsOf(id: string): Promise<number | undefined>;
}

/** A record is written after its message was published, so the record of a younger message has not expired. */
export function describeExpiredRecord(plan: HandlerPlan, message: ReceivedMessage, nowMs: number): string | undefined {
  const ttlMs = (plan.idempotent ?? plan.effects)?.recordedKeys.ttlMs ?? Infinity;
  if (message.publishTimeMs + ttlMs > nowMs) return undefined;
  return `are older than "ttlMs", so the record of their work may have expired. ${REMEDY}`;
}

/** @throws store errors */
export async function describeForgottenWorkflow(
  intake: WorkflowIntake,
  message: ReceivedMessage,
  nowMs: number,
): Promise<string | undefined> {
  const { publishTimeMs } = message;
  for (const { kind, id } of (await intake.eventsOf(message)) ?? []) {
    if (kind === 'start' && publishTimeMs + intake.retentionMs <= nowMs) {
      return `are older than "retentionMs", so their workflow may have run and expired. ${REMEDY}`;
    }
    if (publishTimeMs <= ((await intake.deletedMsOf(id)) ?? -Infinity)) {
      return `belong to a workflow that was deleted. ${REMEDY}`;
    }
  }
  return undefined;
}
