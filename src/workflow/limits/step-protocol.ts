// The messages between steps and their limiters, and their effect on a limiter's state.
//
// A step first *claims* a permit. It appends the claim, reads the limiter, and applies the commands that no pass has
// consumed. If the limit holds with its claim counted, the step starts without waiting for a pass. Otherwise it replaces
// the claim with a *request*, which joins the queue, and a pass later sends the run an *offer*.
//
// A claim or an offer expires unless the run's record shows the running attempt, so a crash leaks no permit.
import { minutes } from '../../core/base/options.js';
import type { AwaitedPermit } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { sha256 } from '../../system/sha256.js';
import type { WorkflowLimit } from '../define/limit-options.js';
import type { StepLimit } from '../define/step-limit.js';
import type { ControllerSnapshot } from '../storage/internal/controller-record.js';
import type { Controllers } from '../storage/internal/controllers.js';
import { STEP_LIMITER_NAME } from '../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { findActivePermit, queueOf, type LimiterState, type Permit, type PermitWaiter } from './limiter-state.js';
import { isSameLimit, stricterOf } from './live-limits.js';
import { isEmpty } from './waiter-queue.js';

/** How long a claim or an offer counts without a running attempt. */
export const PERMIT_LIFETIME_MS: number = minutes(1);
/** A looser limit applies once no worker has declared the stricter one for this long. */
const STRICTER_LIMIT_MEMORY_MS = minutes(1);
/** 132 bits. */
const KEY_HASH_LENGTH = 22;

/** Each key of a step limit has its own limiter, and so its own numbers. The state then needs no name for it. */
export const ONLY_KEY = '';

/** `id` is that of one permit, and `ticket` names its run. */
export type StepLimiterCommand = PermitWaiter & {
  readonly atMs: number;
  readonly declared?: WorkflowLimit | undefined;
} & (
    | { readonly kind: 'claim' }
    | { readonly kind: 'request'; readonly failedClaim?: string | undefined }
    /** An attempt without `begunMs` never began, so it does not count towards the rate. */
    | { readonly kind: 'begun' | 'ending'; readonly begunMs?: number | undefined }
  );

/** Where the permits of a limit, or of one of its keys, are counted. */
export type StepLimitAddress = Pick<AwaitedPermit, 'limit' | 'key'>;

const addressByLimit = new WeakMap<StepLimit, StepLimitAddress>();

export function stepLimitersOf(records: WorkflowRecords): Controllers<LimiterState, StepLimiterCommand> {
  return records.controllers('stepLimiter');
}

/** The records of step limiters are not encoded, so they get only a hash of the key. */
export function addressOf(limit: StepLimit): StepLimitAddress {
  return addressByLimit.getOrInsertComputed(limit, ({ name, key }) => ({
    limit: name,
    key: key === undefined ? '' : sha256(key, 'base64url').slice(0, KEY_HASH_LENGTH),
  }));
}

export function stepLimiterKey({ limit, key }: StepLimitAddress): WorkflowKey {
  return { name: STEP_LIMITER_NAME, id: `${key}/${limit}` };
}

export function ticketOfRun({ name, id }: WorkflowKey): string {
  return JSON.stringify([name, id]);
}

export function runOfTicket(ticket: string): WorkflowKey {
  const [name, id] = JSON.parse(ticket) as [string, string];
  return { name, id };
}

/** The pages of a queue keep only ids and tickets, so the id has the time of the request. */
export function createPermitId(nowMs: number, seed: string): string {
  return `${nowMs}_${seed}`;
}

export function requestedMsOf(permitId: string): number {
  return Number.parseFloat(permitId);
}

/** @param findPermit returns an active permit, after moving it into the state */
export function applyStepCommand(
  state: LimiterState,
  command: StepLimiterCommand,
  findPermit: (id: string) => Permit | undefined,
): void {
  const { id, ticket, atMs } = command;
  if (command.declared !== undefined) declareLimit(state, command.declared, atMs);
  switch (command.kind) {
    case 'claim': {
      // A reader of the same commands sees at least these waiters, so it never relies on a claim that a pass drops.
      if (!isEmpty(queueOf(state, ONLY_KEY)) || findPermit(id) !== undefined) return;
      state.permits.push({ id, ticket, key: ONLY_KEY, status: 'held', expiresMs: atMs + PERMIT_LIFETIME_MS });
      return;
    }
    case 'request': {
      const claim = command.failedClaim === undefined ? undefined : findPermit(command.failedClaim);
      if (claim !== undefined) claim.status = 'returned';
      queueOf(state, ONLY_KEY).tail.push({ id, ticket });
      return;
    }
    case 'begun':
    case 'ending': {
      const permit = findPermit(id);
      if (permit === undefined) return;
      permit.begunMs ??= command.begunMs;
      if (command.kind === 'ending') permit.status = 'returned';
    }
  }
}

function declareLimit(state: LimiterState, declared: WorkflowLimit, atMs: number): void {
  const stored = state.limit;
  const isRecent = stored !== undefined && atMs < stored.confirmedMs + STRICTER_LIMIT_MEMORY_MS;
  const limit = isRecent ? stricterOf(declared, stored) : declared;
  const confirmedMs = isRecent && !isSameLimit(limit, declared) ? stored.confirmedMs : atMs;
  state.limit = { version: 0, ...limit, confirmedMs };
}

/**
 * Returns the state with all commands applied. It grants nothing, removes no waiter and reads no page, so it counts at
 * least the permits and waiters that a pass would count.
 */
export function previewState({ state, commands }: ControllerSnapshot<LimiterState, StepLimiterCommand>): LimiterState {
  for (const command of commands) applyStepCommand(state, command, (id) => findActivePermit(state, id));
  return state;
}
