// A worker's hourly pass over the records of its own workflow types. Other services may share the store.
import { toError } from '../../core/base/errors.js';
import { days, hours } from '../../core/base/options.js';
import { ignoreUnreadableData } from '../../core/records/workflow-codec.js';
import { WORKFLOW_STATUSES, hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowFilter, WorkflowKey } from '../../ports/workflow-store.js';
import { findVersion } from '../define/runnable-workflow.js';
import {
  deadLetterUnreadCopies,
  hasTriggerRecord,
  registerTriggers,
  TRIGGER_RECORD_PREFIX,
  TRIGGER_IDLE_PASS_MS,
  type DeadLetterDependencies,
} from '../intake/trigger-forwarding.js';
import { controllerIdleLimitMs } from './controller-activation.js';
import { WORKFLOW_TYPE_LIMITER_ID, limiterKey, startOrderKey, type StartOrderState } from '../limits/limit-protocol.js';
import { mayHaveUndeliveredPermits, type LimiterState } from '../limits/limiter-state.js';
import { WAITER_PAGE_RECORD_NAME, waiterPagesOf } from '../limits/limiter-pages.js';
import { listStoredRecords, removeRecord, withoutCodec, type CallStore } from '../records/stored-records.js';
import { controllerNamesOf, queryNameOf, recordNamesOf } from '../client/record-names.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { purgeRecords, purgeExpiredWorkflows } from './retention.js';

/** Finished workflows may outlive `retentionMs` by this much. */
const UPKEEP_INTERVAL_MS = hours(1);
/** Nobody waits for a query of this age. */
const ABANDONED_RECORD_AGE_MS = days(1);

type Dependencies = Pick<
  ActivationDependencies,
  'storeOnce' | 'clock' | 'logger' | 'ownNames' | 'wake' | 'yieldToEventLoop' | 'versions'
> &
  DeadLetterDependencies & {
    readonly retentionMs: number;
  };

export class StoreUpkeep {
  readonly #deps: Dependencies;
  #nextPassMs = -Infinity;
  #isStopped = false;
  readonly #callStore: CallStore = (what, call) =>
    this.#isStopped ? Promise.reject(new Error('the worker has stopped')) : this.#deps.storeOnce(what, call);

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Call with each scan. Never rejects. */
  async runIfDue(): Promise<void> {
    const { clock, logger, ownNames: names } = this.#deps;
    const nowMs = clock.now();
    if (nowMs < this.#nextPassMs) return;
    this.#nextPassMs = Infinity;
    try {
      for (const workflow of names.flatMap((name) => this.#deps.versions(name)).filter(hasTriggerRecord))
        await registerTriggers(workflow, this.#deps);
      await this.#purgeFinished(nowMs);
      for (const name of names) {
        await this.#wakeLimitsAfterDeploy(name);
        await this.#wakeIdleControllers(name, nowMs);
        await this.#removeAbandonedRecords(name, nowMs);
        await this.#removeTriggersOfGoneVersions(name, nowMs);
      }
      this.#nextPassMs = nowMs + UPKEEP_INTERVAL_MS;
    } catch (error) {
      if (!this.#isStopped) logger.warn('expired workflow records were not deleted', { error: toError(error) });
      this.#nextPassMs = nowMs;
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #purgeFinished(nowMs: number): Promise<void> {
    const { ownNames: own, retentionMs } = this.#deps;
    // Nothing reads a page that has ended, and older releases do not mark its type.
    const names = [...own.flatMap(recordNamesOf), WAITER_PAGE_RECORD_NAME];
    const pass = {
      callStore: this.#callStore,
      nowMs,
      endedBeforeMs: nowMs - retentionMs,
      yieldToEventLoop: () => this.#deps.yieldToEventLoop(),
    };
    await purgeRecords(
      names.filter((name) => !own.includes(name)),
      pass,
    );
    for (const name of own) await purgeExpiredWorkflows(name, pass);
  }

  /** After a rollback, workers forward trigger messages until the version has neither a worker nor an unfinished run. */
  async #removeTriggersOfGoneVersions(workflow: string, nowMs: number): Promise<void> {
    for await (const page of listStoredRecords(this.#callStore, { name: TRIGGER_RECORD_PREFIX + workflow }))
      for (const { name, id, version, runStartedMs } of page) {
        const isOwn = findVersion(this.#deps.versions(workflow).filter(hasTriggerRecord), version) !== undefined;
        if (
          isOwn ||
          runStartedMs > nowMs - 2 * TRIGGER_IDLE_PASS_MS ||
          (await this.#hasUnfinishedRun(workflow, version)) ||
          !(await deadLetterUnreadCopies({ name, id }, this.#deps))
        )
          continue;
        const { length: count } = await this.#callStore('reading workflow events', (store) =>
          withoutCodec(store).inbox({ name, id }, 0),
        );
        const isRemoved = await this.#callStore(
          'deleting a record',
          async (store) => store.delete && removeRecord(store, { name, id }, nowMs),
        );
        if (isRemoved === true && count > 0)
          this.#deps.logger.warn(
            'forwarded trigger messages deleted: their version has no worker and no unfinished run',
            { workflow, version, count },
          );
      }
  }

  async #hasUnfinishedRun(name: string, version: number): Promise<boolean> {
    for (const status of WORKFLOW_STATUSES.filter((each) => !hasEnded(each)))
      for await (const page of listStoredRecords(this.#callStore, { name, status }))
        if (page.some((record) => record.version === version)) return true;
    return false;
  }

  /** The workers of an earlier deploy may have left a permit undelivered, or begun workflows that no limit counts. */
  async #wakeLimitsAfterDeploy(name: string): Promise<void> {
    if (this.#deps.versions(name).every(({ options }) => options.limits === undefined)) return;
    const limiter = limiterKey(name, WORKFLOW_TYPE_LIMITER_ID);
    const permits = await this.#readState<LimiterState>(limiter);
    if (permits !== undefined && mayHaveUndeliveredPermits(permits)) this.#deps.wake(limiter, false);
    const arrivals = await this.#readState<StartOrderState>(startOrderKey(name));
    if (arrivals === undefined) return;
    const filter = { name, status: 'running', createdFromMs: arrivals.queuedBeforeMs, limit: 1 } as const;
    const unseen = await this.#callStore('listing workflows', (store) => store.list(filter));
    if (unseen.length > 0) this.#deps.wake(startOrderKey(name), false);
  }

  async #readState<State>(key: WorkflowKey): Promise<State | undefined> {
    const record = await this.#callStore('reading a record', (store) => store.get(key).catch(ignoreUnreadableData));
    return record?.input as State | undefined;
  }

  /** A turn deletes an unused controller, and encodes the state of any other with the current key. */
  async #wakeIdleControllers(workflow: string, nowMs: number): Promise<void> {
    const beforeMs = nowMs - controllerIdleLimitMs(this.#deps.retentionMs);
    for (const name of controllerNamesOf(workflow))
      for await (const page of listStoredRecords(this.#callStore, { name, status: 'running' }))
        for (const { id, runStartedMs } of page) if (runStartedMs <= beforeMs) this.#deps.wake({ name, id }, false);
  }

  /** A query for a version that no worker has stays unanswered, and a crash can leave a page that no limiter knows. */
  async #removeAbandonedRecords(workflow: string, nowMs: number): Promise<void> {
    const old = { status: 'running', createdBeforeMs: nowMs - ABANDONED_RECORD_AGE_MS } as const;
    const remove = (key: WorkflowKey): Promise<unknown> =>
      this.#callStore('deleting a record', async (store) => store.delete && removeRecord(store, key, nowMs));
    const removeAll = async (filter: Partial<WorkflowFilter>, isInUse?: () => Promise<boolean>): Promise<void> => {
      for await (const page of listStoredRecords(this.#callStore, { ...filter, ...old })) {
        if (page.length === 0 || (await isInUse?.()) === true) return;
        for (const { name, id } of page) await remove({ name, id });
      }
    };
    await removeAll({ name: queryNameOf(workflow) });
    await removeAll(
      waiterPagesOf(workflow),
      async () => (await this.#callStore('counting workflows', (store) => store.count([workflow]))).length > 0,
    );
  }
}
