// The stored state of a limiter, and the arithmetic of its limits.
import type { WorkflowLimit } from '../define/limit-options.js';
import type { LimiterCommand, Waiter } from './limit-protocol.js';

export interface Permit extends Waiter {
  readonly key: string;
  /** A `granted` permit is not in the workflow's inbox yet. A `returned` one still counts towards the rate. */
  status: 'granted' | 'held' | 'returned';
  /** Until this is known, the permit counts towards every period of the rate. */
  begunMs?: number | undefined;
}

/** The workflows that wait for one key, oldest first. `pages` holds the ids of page records. */
export interface WaiterQueue {
  readonly key: string;
  head: Waiter[];
  readonly pages: string[];
  readonly tail: Waiter[];
}

export interface LimiterState {
  permits: Permit[];
  queues: WaiterQueue[];
  /** Workflows that announced their end, until the store confirms it. */
  ending: (Waiter & { readonly atMs: number })[];
  usedPages: string[];
  auditedMs: number;
  /** The passing of time alone frees no permit. */
  isIdle?: boolean;
}

export function newLimiterState(nowMs: number): LimiterState {
  return { permits: [], queues: [], ending: [], usedPages: [], auditedMs: nowMs };
}

export function activePermit({ permits }: LimiterState, id: string): Permit | undefined {
  return permits.find((permit) => permit.id === id && permit.status !== 'returned');
}

export function applyCommand(state: LimiterState, command: LimiterCommand): void {
  const { id, ticket, atMs } = command;
  const permit = activePermit(state, id);
  if (command.kind === 'ending') state.ending.push({ id, ticket, atMs });
  if (command.kind === 'begun' && permit !== undefined) permit.begunMs ??= atMs;
  if (command.kind !== 'request' || permit?.ticket === ticket) return;
  const queue = state.queues.find(({ key }) => key === command.key);
  if (queue === undefined) state.queues.push({ key: command.key, head: [], pages: [], tail: [{ id, ticket }] });
  else queue.tail.push({ id, ticket });
}

/** When the permit stops counting towards the rate. */
export function rateExpiryMs({ status, begunMs }: Permit, { rate }: WorkflowLimit): number {
  if (rate === undefined) return -Infinity;
  if (begunMs !== undefined) return begunMs + rate.perMs;
  return status === 'returned' ? -Infinity : Infinity;
}

/** Whether the limiter has to remember the permit. */
export function isNeeded(permit: Permit, limit: WorkflowLimit, nowMs: number): boolean {
  const occupiesSlot = permit.status === 'held' && limit.concurrency !== undefined;
  return permit.status === 'granted' || occupiesSlot || rateExpiryMs(permit, limit) > nowMs;
}

/** How many more workflows of a key may begin now. */
export function freePermits({ permits }: LimiterState, key: string, limit: WorkflowLimit, nowMs: number): number {
  const own = permits.filter((permit) => permit.key === key);
  const active = own.filter(({ status }) => status !== 'returned').length;
  const recent = own.filter((permit) => rateExpiryMs(permit, limit) > nowMs).length;
  return Math.min((limit.concurrency ?? Infinity) - active, (limit.rate?.limit ?? Infinity) - recent);
}
