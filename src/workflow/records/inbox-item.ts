// Decodes stored events. Updates, answers, permits and early cancellations are stored as signals with reserved names, and markers as the
// result of a child, so that every store can hold them.
import type { StepDonePayload } from '../../core/records/step-address.js';
import type { UnreadSignal, UpdateRequest } from '../../core/records/workflow-journal.js';
import { EARLY_CANCEL_SIGNAL_NAME } from '../../ports/workflow-state.js';
import type { WorkflowEvent, WorkflowRecord } from '../../ports/workflow-store.js';
import type { ChildResult } from '../events/event-message.js';
import { barrierSentMs } from './barrier-event.js';
import { isEventFor } from '../events/run-identity.js';
import { decodeStartRequest, type StartItem } from './waiting-starts.js';
import { CARRIED_ANSWERS_SIGNAL_NAME, updateNameOf, type CarriedUpdateAnswers } from './update-events.js';

export const LIMITER_PERMIT_SIGNAL_NAME = 'pulsework/permit';

/** The commands of an operator. Older workers leave them unread. */
export const OPERATOR_SIGNAL_NAMES = { pause: 'pulsework/pause', 'retry-now': 'pulsework/retry-now' } as const;

export interface PermitGrant {
  readonly limiter: string;
  /** The limiter has a rate, and needs a `begun` command. */
  readonly isTimed: boolean;
  /** Takes back the earlier permit, so that the workflow must ask again. Release 1.1.0 reads this as a permit. */
  readonly isRevoked?: true | undefined;
}

export type InboxItem =
  | UnreadSignal
  | UpdateRequest
  | ({ readonly kind: 'answers' } & CarriedUpdateAnswers)
  | ({ readonly kind: 'permit' } & PermitGrant)
  | { readonly kind: 'barrier'; readonly sentMs: number; readonly deadlinesMs?: number; readonly callbackKey?: string }
  | { readonly kind: 'child-ended'; readonly eventId: string; readonly end: ChildResult }
  | { readonly kind: 'step-done'; readonly reply: StepDonePayload }
  | StartItem
  /** The event was meant for a run that was replaced just before it was stored. */
  | { readonly kind: 'misaddressed'; readonly eventId: string }
  | { readonly kind: 'cancel' | 'terminate' | 'resume' | keyof typeof OPERATOR_SIGNAL_NAMES };

export function decodeEvent(event: WorkflowEvent): InboxItem {
  const { kind, eventId, payload } = event;
  switch (kind) {
    case 'signal':
      return decodeSignal(event);
    case 'child-ended': {
      const sentMs = barrierSentMs(event);
      return sentMs === undefined
        ? { kind, eventId, end: payload as ChildResult }
        : { ...(payload as { readonly deadlinesMs?: number }), kind: 'barrier', sentMs };
    }
    case 'step-done':
      return { kind, reply: payload as StepDonePayload };
    case 'cancel':
    case 'terminate':
    case 'resume':
      return { kind };
  }
}

function decodeSignal(event: WorkflowEvent): InboxItem {
  const { eventId, name = '', payload } = event;
  const update = updateNameOf(event);
  if (update !== undefined) return { kind: 'update', id: eventId, name: update, value: payload };
  if (name === EARLY_CANCEL_SIGNAL_NAME) return { kind: 'cancel' };
  if (name === OPERATOR_SIGNAL_NAMES.pause) return { kind: 'pause' };
  if (name === OPERATOR_SIGNAL_NAMES['retry-now']) return { kind: 'retry-now' };
  if (name === LIMITER_PERMIT_SIGNAL_NAME) return { ...(payload as PermitGrant), kind: 'permit' };
  // The ids of callers' signals contain a slash, so a caller cannot send answers.
  if (name === CARRIED_ANSWERS_SIGNAL_NAME && !eventId.includes('/'))
    return { ...(payload as CarriedUpdateAnswers), kind: 'answers' };
  return (
    decodeStartRequest(event) ?? {
      kind: 'signal',
      eventId,
      name,
      payload,
      ...(event.accepted && { accepted: event.accepted }),
    }
  );
}

/** Like `decodeEvent`, for the run that reads the event. */
export function decodeEventFor(record: WorkflowRecord, event: WorkflowEvent): InboxItem {
  return isEventFor(record, event) ? decodeEvent(event) : { kind: 'misaddressed', eventId: event.eventId };
}

/** These stay in the inbox of an ended workflow, where a retry or the next run looks for them. */
export function outlivesRun({ kind }: InboxItem): boolean {
  return kind === 'update' || kind === 'start' || kind === 'cancel' || kind === 'terminate';
}

export function itemsOfKind<Kind extends InboxItem['kind']>(
  items: readonly InboxItem[],
  kind: Kind,
): (InboxItem & { readonly kind: Kind })[] {
  return items.filter((item): item is InboxItem & { readonly kind: Kind } => item.kind === kind);
}
