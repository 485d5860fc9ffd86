// Decodes stored events. A store knows six kinds of event, so updates, answers, permits, starts, operator commands and
// early cancellations are stored as signals with reserved names, and barriers as the result of a child.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import type { StepDonePayload } from '../../../core/formats/step-address.js';
import type { UnreadSignal, UpdateRequest } from '../../../core/formats/workflow-journal.js';
import type { WorkflowEvent, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { ChildResult } from '../../events/event-message.js';
import { isEventFor } from '../../events/run-identity.js';
import { barrierSentMs } from './barrier-event.js';
import { decodeLeftChildren, type LeftChildren } from './left-children.js';
import { decodeStepOffer, type StepOffer } from './step-offers.js';
import { isTimeoutExtensionEvent, type TimeoutExtension } from './timeout-extension.js';
import { updateNameOf, type CarriedUpdateAnswers } from './update-events.js';
import { decodeStartRequest, type StartItem } from '../internal/waiting-starts.js';

/** Older workers leave these unread. */
const OPERATOR_SIGNAL_NAMES = { pause: ENGINE_SIGNAL_NAMES.pause, 'retry-now': ENGINE_SIGNAL_NAMES.retryNow } as const;

/** The id of the reply to a dead-lettered request, in the stored form of any release. */
const ABANDONED_ID = /^(\/step-done\/)?abandoned\//;

/** Only its id says which variant a stored cancellation or `resume` event is. Release 2.0.0 reads these prefixes too. */
export const EVENT_ID_PREFIXES = {
  forcedCancel: '/cancel/pulsework.force/',
  resume: '/resume/pulsework.resume/',
  unpause: '/resume/pulsework.unpause/',
} as const;

export type OperatorCommand = keyof typeof OPERATOR_SIGNAL_NAMES | 'unpause';

export interface CancelItem {
  readonly kind: 'cancel';
  /** It also rejects the waits of code that has caught an earlier cancellation. */
  readonly isForced?: true | undefined;
}

/** The message of a `cancelOn` trigger that has `onLate`. The run keeps it until it knows whether it came too late. */
export interface CancelCopyItem {
  readonly kind: 'cancel-copy';
  /** The id that the trigger gave to the cancellation. */
  readonly cancelId: string;
  readonly triggerCopy: unknown;
}

export interface PermitGrant {
  readonly limiter: string;
  /** The limiter has a rate, and needs a `begun` command. */
  readonly isTimed: boolean;
  /** Takes back the earlier permit, so that the workflow must ask again. Release 1.1.0 reads this as a permit. */
  readonly isRevoked?: true | undefined;
}

export interface UpdateItem extends UpdateRequest {
  /** The version whose contract, in the caller's process, has the update. */
  readonly declaredIn?: number | undefined;
}

export type InboxItem =
  | UnreadSignal
  | UpdateItem
  | ({ readonly kind: 'answers' } & CarriedUpdateAnswers)
  | ({ readonly kind: 'timeout-extension' } & TimeoutExtension)
  | ({ readonly kind: 'permit' } & PermitGrant)
  | ({ readonly kind: 'step-offer' } & StepOffer)
  | { readonly kind: 'barrier'; readonly sentMs: number; readonly callbackKey?: string }
  | { readonly kind: 'child-ended'; readonly eventId: string; readonly end: ChildResult }
  | { readonly kind: 'step-done'; readonly reply: StepDonePayload }
  | ({ readonly kind: 'left-children' } & LeftChildren)
  | StartItem
  /** The event was meant for a run that was replaced just before it was stored. */
  | { readonly kind: 'misaddressed'; readonly eventId: string }
  | { readonly kind: 'terminate' }
  | CancelItem
  | CancelCopyItem
  /** `endsPause` is set if a release without `unpause` has sent it. */
  | { readonly kind: 'resume'; readonly endsPause?: true | undefined }
  | { readonly kind: OperatorCommand };

export function decodeEvent(event: WorkflowEvent): InboxItem {
  const { kind, eventId, payload } = event;
  switch (kind) {
    case 'signal':
      return decodeSignal(event);
    case 'child-ended': {
      const left = decodeLeftChildren(event);
      if (left !== undefined) return { ...left, kind: 'left-children' };
      const sentMs = barrierSentMs(event);
      return sentMs === undefined
        ? { kind, eventId, end: payload as ChildResult }
        : { ...(payload as { readonly callbackKey?: string }), kind: 'barrier', sentMs };
    }
    case 'step-done':
      return {
        kind,
        reply: { ...(payload as StepDonePayload), ...(ABANDONED_ID.test(eventId) && { isAbandoned: true }) },
      };
    case 'cancel':
      return decodeCancel(eventId);
    case 'resume':
      return decodeResume(eventId);
    case 'terminate':
      return { kind };
  }
}

function decodeCancel(eventId: string): CancelItem {
  return { kind: 'cancel', ...(eventId.startsWith(EVENT_ID_PREFIXES.forcedCancel) && { isForced: true }) };
}

function decodeResume(eventId: string): InboxItem {
  if (eventId.startsWith(EVENT_ID_PREFIXES.unpause)) return { kind: 'unpause' };
  return eventId.startsWith(EVENT_ID_PREFIXES.resume) ? { kind: 'resume' } : { kind: 'resume', endsPause: true };
}

function decodeSignal(event: WorkflowEvent): InboxItem {
  const { eventId, name = '', payload } = event;
  const update = updateNameOf(event);
  if (update !== undefined) {
    return {
      kind: 'update',
      id: eventId,
      name: update,
      value: payload,
      ...(event.accepted && { declaredIn: event.accepted[0]?.version }),
    };
  }
  if (name === ENGINE_SIGNAL_NAMES.earlyCancel) return decodeCancel(eventId);
  if (name === ENGINE_SIGNAL_NAMES.cancelCopy) return { ...(payload as CancelCopyItem), kind: 'cancel-copy' };
  if (name === OPERATOR_SIGNAL_NAMES.pause) return { kind: 'pause' };
  if (name === OPERATOR_SIGNAL_NAMES['retry-now']) return { kind: 'retry-now' };
  if (name === ENGINE_SIGNAL_NAMES.permit) return { ...(payload as PermitGrant), kind: 'permit' };
  const offer = decodeStepOffer(event);
  if (offer !== undefined) return { ...offer, kind: 'step-offer' };
  if (isTimeoutExtensionEvent(event)) return { ...(payload as TimeoutExtension), kind: 'timeout-extension' };
  // The ids of callers' signals contain a slash, so a caller cannot send answers.
  if (name === ENGINE_SIGNAL_NAMES.answers && !eventId.includes('/')) {
    return { ...(payload as CarriedUpdateAnswers), kind: 'answers' };
  }
  return decodeStartRequest(event) ?? toUnreadSignal(event);
}

function toUnreadSignal({
  eventId,
  name = '',
  payload,
  accepted,
  isOptional,
  triggerCopy,
}: WorkflowEvent): UnreadSignal {
  return {
    kind: 'signal',
    eventId,
    name,
    payload,
    ...(accepted && { accepted }),
    ...(isOptional && { isOptional }),
    ...(triggerCopy !== undefined && { triggerCopy }),
  };
}

export function createOperatorEvent(command: OperatorCommand, eventId: string): WorkflowEvent {
  if (command === 'unpause') return { kind: 'resume', eventId: EVENT_ID_PREFIXES.unpause + eventId };
  return { kind: 'signal', name: OPERATOR_SIGNAL_NAMES[command], eventId };
}

/** The form in which a store buffers a cancellation for a workflow that has not started. */
export function toEarlyCancellation(cancel: WorkflowEvent): WorkflowEvent {
  return { ...cancel, kind: 'signal', name: ENGINE_SIGNAL_NAMES.earlyCancel };
}

export function createCancelCopyEvent(payload: Omit<CancelCopyItem, 'kind'>): WorkflowEvent {
  const name = ENGINE_SIGNAL_NAMES.cancelCopy;
  return { kind: 'signal', name, eventId: `/${name}/${payload.cancelId}`, payload };
}

/** Like `decodeEvent`, for the run that reads the event. */
export function decodeEventFor(record: WorkflowRecord, event: WorkflowEvent): InboxItem {
  return isEventFor(record, event) ? decodeEvent(event) : { kind: 'misaddressed', eventId: event.eventId };
}

export function isStopEvent({ kind }: WorkflowEvent): boolean {
  return kind === 'cancel' || kind === 'terminate';
}

/** These stay in the inbox of an ended workflow, where a retry, the next run or a rehearsal looks for them. */
export function outlivesRun({ kind }: Pick<InboxItem, 'kind'>): boolean {
  return (
    kind === 'update' ||
    kind === 'start' ||
    kind === 'cancel' ||
    kind === 'terminate' ||
    kind === 'timeout-extension' ||
    kind === 'left-children'
  );
}

export function itemsOfKind<Kind extends InboxItem['kind']>(
  items: readonly InboxItem[],
  kind: Kind,
): (InboxItem & { readonly kind: Kind })[] {
  return items.filter((item): item is InboxItem & { readonly kind: Kind } => item.kind === kind);
}
