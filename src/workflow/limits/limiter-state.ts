// The stored state of a limiter, and the arithmetic of its limits.
import type { WorkflowLimit } from '../define/limit-options.js';

/** A higher rate is counted in this many intervals per period, so that the state does not grow with the limit. */
const RATE_BUCKETS_PER_PERIOD = 100;

export interface PermitWaiter {
  /** The workflow id. */
  readonly id: string;
  readonly ticket: string;
  /** When the workflow's run was started. Absent in the requests of older releases. */
  readonly startedMs?: number | undefined;
}

/** `ending` precedes the write that ends the workflow, so that a crash cannot leak the permit. */
export type LimiterCommand = PermitWaiter & { readonly atMs: number } & (
    | { readonly kind: 'request'; readonly key: string }
    | { readonly kind: 'begun' | 'ending' }
  );

/** Workflows of one key that began in the same interval. All of them count as having begun with the latest. */
interface RateBucket {
  readonly key: string;
  begunMs: number;
  count: number;
}

export interface Permit extends PermitWaiter {
  readonly key: string;
  /** A `granted` permit is not in the workflow's inbox yet. A `returned` one still counts towards the rate. */
  status: 'granted' | 'held' | 'returned';
  /** Until this is known, the permit counts towards every period of the rate. */
  begunMs?: number | undefined;
}

/** The workflows that wait for one key, oldest first. `pages` holds the ids of page records. */
export interface WaiterQueue {
  readonly key: string;
  head: PermitWaiter[];
  readonly pages: string[];
  readonly tail: PermitWaiter[];
}

export interface LimiterState {
  permits: Permit[];
  starts?: RateBucket[] | undefined;
  queues: WaiterQueue[];
  /** Workflows that announced their end, until the store confirms it. */
  ending: (PermitWaiter & { readonly atMs: number })[];
  usedPages: string[];
  auditedMs: number;
  /** The passing of time alone frees no permit. */
  isIdle?: boolean;
}

export function newLimiterState(nowMs: number): LimiterState {
  return { permits: [], queues: [], ending: [], usedPages: [], auditedMs: nowMs };
}

export function findActivePermit({ permits }: LimiterState, id: string): Permit | undefined {
  return permits.find((permit) => permit.id === id && permit.status !== 'returned');
}

export function applyCommand(state: LimiterState, command: LimiterCommand): void {
  const { id, ticket, atMs } = command;
  const permit = findActivePermit(state, id);
  if (command.kind === 'ending') state.ending.push({ id, ticket, atMs });
  if (command.kind === 'begun' && permit !== undefined) permit.begunMs ??= atMs;
  if (command.kind !== 'request' || permit?.ticket === ticket) return;
  const queue = state.queues.find(({ key }) => key === command.key);
  const { key, startedMs = Infinity } = command;
  const waiter = { id, ticket, startedMs: command.startedMs };
  // Workflows that come from the limiters of their keys can arrive out of order.
  const index = (queue?.tail.findLastIndex((other) => (other.startedMs ?? 0) <= startedMs) ?? -1) + 1;
  if (queue === undefined) state.queues.push({ key, head: [], pages: [], tail: [waiter] });
  else queue.tail.splice(index, 0, waiter);
}

/** When the permit stops counting towards the rate. */
function countsTowardRateUntilMs({ status, begunMs }: Permit, { rate }: WorkflowLimit): number {
  if (rate === undefined) return -Infinity;
  if (begunMs !== undefined) return begunMs + rate.perMs;
  return status === 'returned' ? -Infinity : Infinity;
}

/** Drops what no longer counts. With a high rate, permits that only count towards it are merged into `starts`. */
export function compactState(state: LimiterState, limit: WorkflowLimit, nowMs: number): void {
  const { limit: maxStarts = 0, perMs = -Infinity } = limit.rate ?? {};
  const intervalOf = (ms: number): number => Math.floor((ms * RATE_BUCKETS_PER_PERIOD) / perMs);
  const starts = (state.starts ?? []).filter(({ begunMs }) => begunMs + perMs > nowMs);
  state.permits = state.permits.filter((permit) => {
    const { key, status, begunMs } = permit;
    if (status === 'granted' || (status === 'held' && limit.concurrency !== undefined)) return true;
    if (countsTowardRateUntilMs(permit, limit) <= nowMs) return false;
    if (begunMs === undefined || maxStarts <= RATE_BUCKETS_PER_PERIOD) return true;
    const same = starts.findLast((each) => each.key === key && intervalOf(each.begunMs) === intervalOf(begunMs));
    if (same === undefined) starts.push({ key, begunMs, count: 1 });
    else Object.assign(same, { begunMs: Math.max(same.begunMs, begunMs), count: same.count + 1 });
    return false;
  });
  state.starts = starts;
}

/** Returns how many workflows of a key count towards the rate, and until when. */
export function listRateLimitUsage(
  { permits, starts = [] }: LimiterState,
  key: string,
  limit: WorkflowLimit,
): readonly { readonly untilMs: number; readonly count: number }[] {
  const perMs = limit.rate?.perMs ?? -Infinity;
  return [
    ...permits
      .filter((each) => each.key === key)
      .map((each) => ({ untilMs: countsTowardRateUntilMs(each, limit), count: 1 })),
    ...starts.filter((each) => each.key === key).map(({ begunMs, count }) => ({ untilMs: begunMs + perMs, count })),
  ];
}

/** How many more workflows of a key may begin now. */
export function countFreePermits(state: LimiterState, key: string, limit: WorkflowLimit, nowMs: number): number {
  const active = state.permits.filter((permit) => permit.key === key && permit.status !== 'returned').length;
  const recent = listRateLimitUsage(state, key, limit).reduce(
    (sum, { untilMs, count }) => sum + (untilMs > nowMs ? count : 0),
    0,
  );
  return Math.min((limit.concurrency ?? Infinity) - active, (limit.rate?.limit ?? Infinity) - recent);
}
