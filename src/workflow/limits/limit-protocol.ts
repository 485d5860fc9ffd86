// The messages between a workflow and its limiters. A workflow asks the limiter of its key first and that of its type
// second, so a busy key holds no permit of the type. A permit is a signal that stays unconsumed in the workflow's
// inbox: it survives `continueAsNew` and ends with the workflow.
import type { WorkflowEvent, WorkflowRecord } from '../../ports/workflow-store.js';
import { PERMIT_SIGNAL, type Grant } from '../events/inbox-item.js';
import { SeededValues } from '../replay/seeded-values.js';

/** Followed by the workflow name. */
export const LIMITER_PREFIX = 'pulsework/limiter/';
/** The id of the limiter for a whole workflow type. */
export const TYPE_LIMITER = 'type';
/** Keys share this many limiters, which bounds the number of records. Part of the stored format. */
const KEY_LIMITERS = 256;

export interface Waiter {
  /** The workflow id. */
  readonly id: string;
  readonly ticket: string;
}

/** `ending` precedes the write that ends the workflow, so that a crash cannot leak the permit. */
export type LimiterCommand = Waiter & { readonly atMs: number } & (
    | { readonly kind: 'request'; readonly key: string }
    | { readonly kind: 'begun' | 'ending' }
  );

/** Distinguishes a run from a retry, and from a later workflow with the same id. */
export function ticketOf({ seed, run, runStartedMs }: WorkflowRecord): string {
  return `${seed}/${run}/${runStartedMs}`;
}

export function keyLimiter(key: string): string {
  return `keys-${new SeededValues(key).next(0) % KEY_LIMITERS}`;
}

export function grantEvent(grant: Grant, ticket: string): WorkflowEvent {
  return {
    kind: 'signal',
    name: PERMIT_SIGNAL,
    eventId: `${PERMIT_SIGNAL}/${grant.limiter}/${ticket}`,
    payload: grant,
  };
}
