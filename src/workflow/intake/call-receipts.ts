// During a store outage a client publishes its event, and later stores a second copy to keep its calls in order. The
// workflow's event ids cannot match the two copies, because a deletion or retry between them forgets ids. The first
// copy therefore leaves a receipt outside the workflow.
import type { MessageProperties } from '../../core/message/properties.js';
import type { EventMessage } from '../events/event-message.js';
import { storeEvent } from './event-intake.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { STORED_RESULT, type IntakeResult } from './intake-result.js';

/** Like `storeEvent`, for an event that was published. @throws store errors */
export async function storePublishedEvent(
  name: string,
  event: EventMessage,
  context: MessageProperties | undefined,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const { pulseworkCallId: callId, id, kind } = event;
  // A caller withdraws a termination before it starts the workflow. If this read finds that run, the receipt exists.
  const isUnmatched = kind === 'terminate' && (await deps.records.runs.getOutline({ name, id })) === undefined;
  if (typeof callId === 'string' && (await deps.records.receipts.has(callId))) return STORED_RESULT;
  const result: IntakeResult = isUnmatched ? { kind: 'unknown' } : await storeEvent(name, event, context, deps);
  if (result.kind === 'unknown') {
    deps.logger.info('workflow event ignored', { workflow: name, id, event: kind, answer: 'unknown' });
  }
  // The copy on the topic must still become a dead letter, which a redrive can deliver.
  const isRejected = result.kind === 'invalid' || (kind === 'start' && hasComeAfterEnd(result));
  if (typeof callId === 'string' && !isRejected) await deps.records.receipts.add(callId);
  return result;
}

function hasComeAfterEnd(result: IntakeResult): boolean {
  return result.kind === 'stored' && result.ignoreReason === 'ended';
}
