// The controller that grants permits, for a workflow type or for a share of its keys.
import { minutes } from '../../core/base/options.js';
import { ignoreUnreadableData } from '../../core/records/workflow-codec.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { nextPollAtMs, type Controller, type ControllerResult } from '../events/controller-record.js';
import { decodeEvent, itemsOfKind } from '../events/inbox-item.js';
import { withoutCodec } from '../events/stored-records.js';
import type { WorkflowLimit } from '../define/limit-options.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import type { IntakeDependencies } from '../intake/event-intake.js';
import {
  LIMITER_RECORD_PREFIX,
  WORKFLOW_TYPE_LIMITER_ID,
  createPermitGrantEvent,
  permitRunIdOf,
} from './limit-protocol.js';
import {
  findActivePermit,
  applyCommand,
  compactState,
  countFreePermits,
  listRateLimitUsage,
  type LimiterCommand,
  type LimiterState,
  type Permit,
  type PermitWaiter,
  type WaiterQueue,
} from './limiter-state.js';
import { discardWaiterPage, isEmpty, takeWaiters, storeFullWaiterPages } from './waiter-queue.js';

/** How often a limiter with waiters checks its permits, in case a workflow ended without telling it. */
const PERMIT_AUDIT_INTERVAL_MS = minutes(10);
/** Bounds the parallel store calls, and the grants per key in a turn. */
const PERMIT_BATCH_SIZE = 50;

type Dependencies = ActivationDependencies & Pick<IntakeDependencies, 'dispatch'>;

export function createLimiterController(
  key: WorkflowKey,
  deps: Dependencies,
): Controller<LimiterState, LimiterCommand> {
  return (state, commands) => new LimiterIteration(key, state, deps).run(commands);
}

export function isLimiterUnused({ permits, starts = [], queues, ending, usedPages }: LimiterState): boolean {
  return [permits, starts, queues, ending, usedPages].every(({ length }) => length === 0);
}

class LimiterIteration {
  readonly #workflowName: string;
  readonly #limiterId: string;
  readonly #limit: WorkflowLimit;
  readonly #state: LimiterState;
  readonly #deps: Dependencies;
  readonly #nowMs: number;

  constructor({ name, id }: WorkflowKey, state: LimiterState, deps: Dependencies) {
    this.#workflowName = name.slice(LIMITER_RECORD_PREFIX.length);
    this.#limiterId = id;
    const limits = deps.newest(this.#workflowName)?.options.limits;
    this.#limit = (id === WORKFLOW_TYPE_LIMITER_ID ? limits : limits?.perKey) ?? {};
    this.#state = state;
    this.#deps = deps;
    this.#nowMs = deps.clock.now();
  }

  async run(commands: readonly LimiterCommand[]): Promise<ControllerResult<LimiterState>> {
    const state = this.#state;
    for (const command of commands) applyCommand(state, command);
    await forEachInBatches(this.#permitsWithStatus('granted'), (permit) => this.#deliverPermit(permit));
    await forEachInBatches(state.usedPages.splice(0), (id) => discardWaiterPage(id, this.#deps));
    await this.#reclaimPermits();
    compactState(state, this.#limit, this.#nowMs);
    for (const queue of state.queues) {
      await this.#grantPermits(queue);
      await storeFullWaiterPages(this.#workflowName, queue, this.#deps);
    }
    state.queues = state.queues.filter((queue) => !isEmpty(queue));
    // Without an audit, a leaked permit would also keep an unused limiter from being deleted.
    if (
      (state.queues.length > 0 || commands.length === 0) &&
      this.#nowMs >= state.auditedMs + PERMIT_AUDIT_INTERVAL_MS
    ) {
      state.auditedMs = this.#nowMs;
      await forEachInBatches(this.#permitsWithStatus('held'), (permit) => this.#reclaimIfStale(permit));
    }
    const next = this.#nextRunTime();
    state.isIdle = next === undefined;
    if (next === 'now' || state.queues.length === 0) return { state, nextRunAt: next };
    return { state, nextRunAt: Math.min(next ?? Infinity, state.auditedMs + PERMIT_AUDIT_INTERVAL_MS) };
  }

  async #deliverPermit(permit: Permit): Promise<void> {
    const key = { name: this.#workflowName, id: permit.id };
    const isTimed = this.#limit.rate !== undefined;
    permit.status = 'held';
    if (!isTimed) permit.begunMs = this.#nowMs;
    const record = await this.#findUnfinishedWorkflow(permit.id);
    // The workflow has ended, or it received the permit before a crash and has continued as new.
    if (record === undefined || permitRunIdOf(record) !== permit.ticket) {
      await this.#reclaimIfStale(permit);
      if (findActivePermit(this.#state, permit.id) === permit) permit.begunMs ??= this.#nowMs;
      return;
    }
    const event = createPermitGrantEvent({ limiter: this.#limiterId, isTimed }, permit.ticket);
    const times = { nowMs: this.#deps.clock.now(), keepMs: 0 };
    const answer = await this.#deps.store('granting a workflow permit', (store) => store.append(key, event, times));
    // After a repeated request, a workflow that is already running does not report its beginning again.
    if (answer === 'known' && record.waits.some((wait) => wait.limiter === undefined)) permit.begunMs ??= this.#nowMs;
    if (answer === 'ended') permit.status = 'returned';
    else this.#deps.dispatch(key, false);
  }

  #reclaimPermits(): Promise<void> {
    return forEachInBatches(this.#state.ending.splice(0), async (ending) => {
      const permit = findActivePermit(this.#state, ending.id);
      if (await this.#isPermitInUse(ending)) this.#state.ending.push(ending);
      else if (permit !== undefined) await this.#reclaimIfStale(permit);
    });
  }

  async #grantPermits(queue: WaiterQueue): Promise<void> {
    const count = Math.min(PERMIT_BATCH_SIZE, this.#freePermitCount(queue));
    if (count <= 0) return;
    for (const waiter of await takeWaiters(queue, count, this.#state.usedPages, this.#deps)) {
      const earlier = findActivePermit(this.#state, waiter.id);
      if (earlier !== undefined) {
        // A request is either repeated or outdated, or the earlier permit belongs to a run that has ended.
        if (earlier.ticket === waiter.ticket || !(await this.#isPermitInUse(waiter))) continue;
        earlier.status = 'returned';
      }
      this.#state.permits.push({ ...waiter, key: queue.key, status: 'granted' });
    }
  }

  /** Takes the permit back unless its workflow still has it. */
  async #reclaimIfStale(permit: Permit): Promise<void> {
    const key = { name: this.#workflowName, id: permit.id };
    const inbox =
      (await this.#findUnfinishedWorkflow(permit.id)) === undefined
        ? []
        : await this.#deps.store('reading workflow events', (store) => store.inbox(key, 0).catch(ignoreUnreadableData));
    // A worker that has the key may be running it.
    if (inbox === undefined) return;
    if (!itemsOfKind(inbox.map(decodeEvent), 'permit').some(({ limiter: id }) => id === this.#limiterId))
      permit.status = 'returned';
  }

  async #isPermitInUse({ id, ticket }: PermitWaiter): Promise<boolean> {
    const record = await this.#findUnfinishedWorkflow(id);
    return record !== undefined && permitRunIdOf(record) === ticket;
  }

  async #findUnfinishedWorkflow(id: string): Promise<WorkflowRecord | undefined> {
    const key = { name: this.#workflowName, id };
    const record = await this.#deps.store('reading a workflow', (store) => withoutCodec(store).get(key));
    return record === undefined || hasEnded(record.status) ? undefined : record;
  }

  #nextRunTime(): ControllerResult<LimiterState>['nextRunAt'] {
    const { queues, ending, usedPages } = this.#state;
    if (
      this.#permitsWithStatus('granted').length + usedPages.length > 0 ||
      queues.some((queue) => this.#freePermitCount(queue) > 0)
    )
      return 'now';
    const times = [
      ...ending.map(({ atMs }) => nextPollAtMs(atMs, this.#nowMs)),
      ...queues.flatMap(({ key }) => listRateLimitUsage(this.#state, key, this.#limit)).map(({ untilMs }) => untilMs),
    ];
    const nextMs = times.reduce((first, ms) => (ms > this.#nowMs ? Math.min(first, ms) : first), Infinity);
    return nextMs === Infinity ? undefined : nextMs;
  }

  #freePermitCount({ key }: WaiterQueue): number {
    return countFreePermits(this.#state, key, this.#limit, this.#nowMs);
  }

  #permitsWithStatus(status: Permit['status']): Permit[] {
    return this.#state.permits.filter((permit) => permit.status === status);
  }
}

async function forEachInBatches<T>(items: readonly T[], run: (item: T) => Promise<void>): Promise<void> {
  for (let i = 0; i < items.length; i += PERMIT_BATCH_SIZE)
    await Promise.all(items.slice(i, i + PERMIT_BATCH_SIZE).map(run));
}
