// The controller that grants permits, for a workflow type or for a share of its keys.
import { minutes } from '../../core/base/options.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { nextPollMs, type Controller, type ControllerTurn } from '../events/controller-record.js';
import { decodeEvent, itemsOfKind } from '../events/inbox-item.js';
import type { WorkflowLimit } from '../define/limit-options.js';
import type { ActivationParts } from '../worker/activation-parts.js';
import type { IntakeParts } from '../worker/event-intake.js';
import { LIMITER_PREFIX, TYPE_LIMITER, grantEvent, ticketOf } from '../limits/limit-protocol.js';
import {
  activePermit,
  applyCommand,
  compact,
  freePermits,
  rateUsage,
  type LimiterCommand,
  type LimiterState,
  type Permit,
  type Waiter,
  type WaiterQueue,
} from '../limits/limiter-state.js';
import { discardPage, isEmpty, takeWaiters, writePages } from './waiter-queue.js';

/** How often a limiter with waiters checks its permits, in case a workflow ended without telling it. */
const AUDIT_MS = minutes(10);
/** Bounds the parallel store calls, and the grants per key in a turn. */
const BATCH = 50;

type Parts = ActivationParts & Pick<IntakeParts, 'dispatch'>;

export function limiter(key: WorkflowKey, parts: Parts): Controller<LimiterState, LimiterCommand> {
  return (state, commands) => new LimiterTurn(key, state, parts).run(commands);
}

class LimiterTurn {
  readonly #workflow: string;
  readonly #id: string;
  readonly #limit: WorkflowLimit;
  readonly #state: LimiterState;
  readonly #parts: Parts;
  readonly #nowMs: number;

  constructor({ name, id }: WorkflowKey, state: LimiterState, parts: Parts) {
    this.#workflow = name.slice(LIMITER_PREFIX.length);
    this.#id = id;
    const limits = parts.newest(this.#workflow)?.options.limits;
    this.#limit = (id === TYPE_LIMITER ? limits : limits?.perKey) ?? {};
    this.#state = state;
    this.#parts = parts;
    this.#nowMs = parts.clock.now();
  }

  async run(commands: readonly LimiterCommand[]): Promise<ControllerTurn<LimiterState>> {
    const state = this.#state;
    for (const command of commands) applyCommand(state, command);
    await inBatches(this.#permits('granted'), (permit) => this.#deliver(permit));
    await inBatches(state.usedPages.splice(0), (id) => discardPage(id, this.#parts));
    await this.#collectReturns();
    compact(state, this.#limit, this.#nowMs);
    for (const queue of state.queues) {
      await this.#grant(queue);
      await writePages(queue, this.#parts);
    }
    state.queues = state.queues.filter((queue) => !isEmpty(queue));
    if (state.queues.length > 0 && this.#nowMs >= state.auditedMs + AUDIT_MS) {
      state.auditedMs = this.#nowMs;
      await inBatches(this.#permits('held'), (permit) => this.#verify(permit));
    }
    const next = this.#next();
    state.isIdle = next === undefined;
    if (next === 'now' || state.queues.length === 0) return { state, next };
    return { state, next: Math.min(next ?? Infinity, state.auditedMs + AUDIT_MS) };
  }

  async #deliver(permit: Permit): Promise<void> {
    const key = { name: this.#workflow, id: permit.id };
    const isTimed = this.#limit.rate !== undefined;
    permit.status = 'held';
    if (!isTimed) permit.begunMs = this.#nowMs;
    const record = await this.#unfinished(permit.id);
    // The workflow has ended, or it received the permit before a crash and has continued as new.
    if (record === undefined || ticketOf(record) !== permit.ticket) {
      await this.#verify(permit);
      if (activePermit(this.#state, permit.id) === permit) permit.begunMs ??= this.#nowMs;
      return;
    }
    const event = grantEvent({ limiter: this.#id, isTimed }, permit.ticket);
    const times = { nowMs: this.#parts.clock.now(), keepMs: 0 };
    const answer = await this.#parts.store('granting a workflow permit', (store) => store.append(key, event, times));
    // After a repeated request, a workflow that is already running does not report its beginning again.
    if (answer === 'known' && record.waits.some((wait) => wait.limiter === undefined)) permit.begunMs ??= this.#nowMs;
    if (answer === 'ended') permit.status = 'returned';
    else this.#parts.dispatch(key, false);
  }

  #collectReturns(): Promise<void> {
    return inBatches(this.#state.ending.splice(0), async (ending) => {
      const permit = activePermit(this.#state, ending.id);
      if (await this.#isCurrent(ending)) this.#state.ending.push(ending);
      else if (permit !== undefined) await this.#verify(permit);
    });
  }

  async #grant(queue: WaiterQueue): Promise<void> {
    const count = Math.min(BATCH, this.#free(queue));
    if (count <= 0) return;
    for (const waiter of await takeWaiters(queue, count, this.#state.usedPages, this.#parts)) {
      const earlier = activePermit(this.#state, waiter.id);
      if (earlier !== undefined) {
        // A request is either repeated or outdated, or the earlier permit belongs to a run that has ended.
        if (earlier.ticket === waiter.ticket || !(await this.#isCurrent(waiter))) continue;
        earlier.status = 'returned';
      }
      this.#state.permits.push({ ...waiter, key: queue.key, status: 'granted' });
    }
  }

  /** Takes the permit back unless its workflow still has it. */
  async #verify(permit: Permit): Promise<void> {
    const key = { name: this.#workflow, id: permit.id };
    const inbox =
      (await this.#unfinished(permit.id)) === undefined
        ? []
        : await this.#parts.store('reading workflow events', (store) => store.inbox(key, 0));
    if (!itemsOfKind(inbox.map(decodeEvent), 'permit').some(({ limiter: id }) => id === this.#id))
      permit.status = 'returned';
  }

  async #isCurrent({ id, ticket }: Waiter): Promise<boolean> {
    const record = await this.#unfinished(id);
    return record !== undefined && ticketOf(record) === ticket;
  }

  async #unfinished(id: string): Promise<WorkflowRecord | undefined> {
    const record = await this.#parts.store('reading a workflow', (store) => store.get({ name: this.#workflow, id }));
    return record === undefined || hasEnded(record.status) ? undefined : record;
  }

  #next(): ControllerTurn<LimiterState>['next'] {
    const { queues, ending, usedPages } = this.#state;
    if (this.#permits('granted').length + usedPages.length > 0 || queues.some((queue) => this.#free(queue) > 0))
      return 'now';
    const times = [
      ...ending.map(({ atMs }) => nextPollMs(atMs, this.#nowMs)),
      ...queues.flatMap(({ key }) => rateUsage(this.#state, key, this.#limit)).map(({ untilMs }) => untilMs),
    ];
    const nextMs = times.reduce((first, ms) => (ms > this.#nowMs ? Math.min(first, ms) : first), Infinity);
    return nextMs === Infinity ? undefined : nextMs;
  }

  #free({ key }: WaiterQueue): number {
    return freePermits(this.#state, key, this.#limit, this.#nowMs);
  }

  #permits(status: Permit['status']): Permit[] {
    return this.#state.permits.filter((permit) => permit.status === status);
  }
}

async function inBatches<T>(items: readonly T[], run: (item: T) => Promise<void>): Promise<void> {
  for (let i = 0; i < items.length; i += BATCH) await Promise.all(items.slice(i, i + BATCH).map(run));
}
