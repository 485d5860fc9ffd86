// The messages between a workflow and its limiters. A workflow asks the limiter of its key first and that of its type
// second, so a busy key holds no permit of the type. A permit is a signal that stays unconsumed in the workflow's
// inbox: it survives `continueAsNew` and ends with the workflow.
import { describeValue, toError } from '../../core/base/errors.js';
import type { WorkflowEvent, WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow-store.js';
import { isLimited } from '../define/limit-options.js';
import { validateStoredValue, type PlannedWorkflow } from '../define/planned-workflow.js';
import { divergedError } from '../define/workflow-errors.js';
import { createRecord, sendCommand } from '../events/controller-record.js';
import { PERMIT_SIGNAL, type PermitGrant } from '../events/inbox-item.js';
import { SeededValues } from '../replay/seeded-values.js';
import { newLimiterState, type LimiterCommand, type PermitWaiter } from './limiter-state.js';

/** Followed by the workflow name. */
export const LIMITER_PREFIX = 'pulsework/limiter/';
/** Followed by the workflow name. A workflow sends its first request through this controller. */
export const ARRIVALS_PREFIX = 'pulsework/arrivals/';
/** The id of the limiter for a whole workflow type. */
export const TYPE_LIMITER_ID = 'type';
/** Keys share this many limiters, which bounds the number of records. Part of the stored format. */
const KEY_LIMITER_SHARDS = 256;
const MAX_KEY_LENGTH = 256;

export interface PermitRequest extends PermitWaiter {
  readonly limiter: string;
  /** Empty for the limiter of the type. */
  readonly key: string;
  readonly startedMs: number;
  readonly startRank: number;
}

export interface ArrivalsState {
  /** The workflows that were created before this time have been looked for. */
  readonly queuedBeforeMs: number;
}

export function compareByStart(one: PermitRequest, other: PermitRequest): number {
  return one.startedMs - other.startedMs || one.startRank - other.startRank;
}

export function limiterKey(workflow: string, limiter: string): WorkflowKey {
  return { name: LIMITER_PREFIX + workflow, id: limiter };
}

/** Returns the request for the next missing permit, why the workflow is blocked, or undefined if it may run. */
export async function nextPermitRequest(
  workflow: PlannedWorkflow,
  record: WorkflowRecord,
  grants: readonly PermitGrant[],
): Promise<PermitRequest | Error | undefined> {
  const { limits = {} } = workflow.options;
  const { id, runStartedMs: startedMs, startRank = 0 } = record;
  const waiter = { id, ticket: permitTicketOf(record), startedMs, startRank };
  // Never ask for a key while holding the permit of the type: the key's holder may be waiting for that permit.
  if (limits.perKey !== undefined && grants.length === 0) {
    const key = await computeLimitKey(workflow, record.input);
    return typeof key === 'string' ? { ...waiter, limiter: limiterIdForKey(key), key } : key;
  }
  const needsPermit = isLimited(limits) && !grants.some(({ limiter }) => limiter === TYPE_LIMITER_ID);
  return needsPermit ? { ...waiter, limiter: TYPE_LIMITER_ID, key: '' } : undefined;
}

export async function sendPermitRequest(
  store: WorkflowStore,
  workflow: string,
  request: PermitRequest,
  atMs: number,
): Promise<void> {
  const { limiter, id, ticket, key, startedMs } = request;
  await createRecord(store, limiterKey(workflow, limiter), newLimiterState(atMs), atMs);
  await sendToLimiter(store, limiterKey(workflow, limiter), { kind: 'request', id, ticket, key, startedMs, atMs });
}

export function sendToLimiter(store: WorkflowStore, limiter: WorkflowKey, command: LimiterCommand): Promise<void> {
  return sendCommand(store, limiter, `${command.kind}/${command.ticket}/${command.id}`, command, command.atMs);
}

async function computeLimitKey({ options }: PlannedWorkflow, stored: unknown): Promise<string | Error> {
  const input = await validateStoredValue(options.input, stored);
  if ('problem' in input)
    return divergedError(`the recorded workflow input does not match the schema: ${input.problem}`);
  try {
    const key: unknown = options.limits?.perKey?.key(input.value);
    if (typeof key === 'string' && key.length <= MAX_KEY_LENGTH) return key;
    return divergedError(
      `"limits.perKey.key" must return a string of at most ${MAX_KEY_LENGTH} characters, got ${describeValue(key)}`,
    );
  } catch (error) {
    return divergedError(`"limits.perKey.key" threw: ${toError(error).message}`);
  }
}

/** Distinguishes a run from a retry, and from a later workflow with the same id. */
export function permitTicketOf({ seed, run, runStartedMs }: WorkflowRecord): string {
  return `${seed}/${run}/${runStartedMs}`;
}

function limiterIdForKey(key: string): string {
  return `keys-${new SeededValues(key).next(0) % KEY_LIMITER_SHARDS}`;
}

export function grantEvent(grant: PermitGrant, ticket: string): WorkflowEvent {
  return {
    kind: 'signal',
    name: PERMIT_SIGNAL,
    eventId: `${PERMIT_SIGNAL}/${grant.limiter}/${ticket}`,
    payload: grant,
  };
}
