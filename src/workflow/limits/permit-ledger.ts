// The holders and waiters of one limiter during a pass, wherever they are stored.
//
// Every pass writes the whole state, so the state must stay small. Long queues and many holders live in immutable pages
// (`waiter-queue.ts`, `paged-holders.ts`), and inactive keys live as requests in the inbox (`parked-keys.ts`).
import type { WorkflowLimit } from '../define/limit-options.js';
import type { LimiterPages } from './limiter-pages.js';
import { findActivePermit, type LimiterState, type Permit, type PermitWaiter } from './limiter-state.js';
import { PagedHolders } from './paged-holders.js';
import { restoreKeys, type ParkedRequest } from './parked-keys.js';
import { isEmpty } from './waiter-queue.js';

/** Bounds the parallel store calls. */
const PERMIT_BATCH_SIZE = 50;

export class PermitLedger {
  readonly state: LimiterState;
  readonly pages: LimiterPages;
  readonly pagedHolders: PagedHolders;
  /** When the pass began. */
  readonly nowMs: number;
  #parked: readonly ParkedRequest[];

  constructor(state: LimiterState, parked: readonly ParkedRequest[], pages: LimiterPages, nowMs: number) {
    this.state = state;
    this.pages = pages;
    this.pagedHolders = new PagedHolders(state, pages);
    this.nowMs = nowMs;
    this.#parked = parked;
  }

  get limit(): WorkflowLimit {
    return this.state.limit ?? {};
  }

  /** The requests that stay in the inbox. */
  get parked(): readonly ParkedRequest[] {
    return this.#parked;
  }

  get hasWaiters(): boolean {
    return !this.state.queues.every(isEmpty) || this.#parked.some(({ parked }) => parked === 'waiter');
  }

  /** Moves the keys of the selected requests into the state. */
  restoreKeys(isNeeded: (request: ParkedRequest) => boolean): void {
    this.#parked = restoreKeys(this.state, this.#parked, isNeeded);
  }

  /** Moves the permit into the state, wherever it is kept. */
  findPermit(id: string): Permit | undefined {
    this.pagedHolders.restore(id);
    if (this.#parked.some((request) => request.id === id)) this.restoreKeys((request) => request.id === id);
    return findActivePermit(this.state, id);
  }

  permitsWithStatus(status: Permit['status']): Permit[] {
    return this.state.permits.filter((permit) => permit.status === status);
  }

  listHolders(): readonly PermitWaiter[] {
    return [
      ...this.permitsWithStatus('held'),
      ...this.pagedHolders.list(),
      ...this.#parked.filter(({ parked }) => parked === 'holder'),
    ];
  }
}

export async function forEachInBatches<T>(items: readonly T[], run: (item: T) => Promise<void>): Promise<void> {
  for (let i = 0; i < items.length; i += PERMIT_BATCH_SIZE) {
    await Promise.all(items.slice(i, i + PERMIT_BATCH_SIZE).map(run));
  }
}
