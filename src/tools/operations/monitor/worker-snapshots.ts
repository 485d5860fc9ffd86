// Provides the reports behind the monitor's figures: those of all workers with the `status` option, otherwise that of
// the worker in this process.
import { minutes } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { StallHealth } from '../../../ports/runtime-view.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { RuntimeInternals } from '../../../handlers/runtime.js';
import {
  HISTORY_RETENTION_MS,
  SAMPLE_INTERVAL_MS,
  type ActivityPoint,
} from '../../../handlers/status/handler-activity.js';
import { handlerIdentityOf } from '../../../handlers/status/handler-identity.js';
import type { AllWorkersPause } from '../../../handlers/status/pause-state.js';
import type { ReportedOutbox } from '../../../handlers/status/report-types.js';
import { WorkerStatusWatcher, type KnownWorker, type StatusChannel } from '../workers/worker-status-watcher.js';
import { DISPLAY_ROW_LIMITS, mergeReportFigures, type WorkerHandlerReport } from './combined-figures.js';
import { combineTables } from './table-figures.js';
import type { TableFigures } from './types.js';
import { belongsToApplication, groupReportsByHandler } from './worker-rows.js';

const INITIAL_READ_WAIT_MS = 500;
/** Every worker may have a dashboard. Only those in use read the reports of all the others. */
const IDLE_TIMEOUT_MS = minutes(5);

export type LocalWorker = Pick<RuntimeInternals, 'runtime' | 'activity' | 'statusReporter'>;

export interface WorkerSnapshot {
  readonly state: 'loading' | 'complete' | 'failed';
  /** Why the reports of the other workers cannot be read. */
  readonly error: string | undefined;
  /** Empty without the `status` option. */
  readonly workers: readonly KnownWorker[];
  readonly stalls: readonly StallHealth[];
  readonly outboxes: readonly ReportedOutbox[];
  readonly tables: readonly TableFigures[];
  readonly reportsOf: (plan: HandlerPlan) => readonly WorkerHandlerReport[];
  readonly pauseOf: (plan: HandlerPlan) => AllWorkersPause | undefined;
  readonly activityHistoryOf: (plan: HandlerPlan) => readonly ActivityPoint[];
}

export function snapshotLocalWorker(worker: LocalWorker | undefined): WorkerSnapshot {
  const activities = worker?.activity().activityByHandler;
  return {
    state: 'complete',
    error: undefined,
    workers: [],
    stalls: worker?.runtime.stalls() ?? [],
    outboxes: [worker?.runtime.outboxHealth() ?? []].flat(),
    tables: combineTables(worker?.runtime.tableHealth() ?? []),
    reportsOf: ({ name }) => [activities?.get(name)?.buildReport(DISPLAY_ROW_LIMITS) ?? []].flat(),
    pauseOf: () => undefined,
    activityHistoryOf: ({ name }) => activities?.get(name)?.historyPoints ?? [],
  };
}

export class WorkerReportCollector {
  readonly #statusChannel: StatusChannel;
  readonly #getHandlerPlans: () => readonly HandlerPlan[];
  readonly #localWorker: LocalWorker | undefined;
  readonly #activityHistoryByHandler: Map<string, readonly ActivityPoint[]> = new Map();
  #watch: WorkerStatusWatcher | undefined;
  readonly #sampling: PollingLoop;
  #lastUsedMs = 0;
  #isClosed = false;

  constructor(
    statusChannel: StatusChannel,
    getHandlerPlans: () => readonly HandlerPlan[],
    localWorker: LocalWorker | undefined,
  ) {
    this.#statusChannel = statusChannel;
    this.#getHandlerPlans = getHandlerPlans;
    this.#localWorker = localWorker;
    this.#sampling = new PollingLoop(statusChannel.clock, SAMPLE_INTERVAL_MS, () => this.#sampleActivity());
  }

  /** Starts to read the reports, unless it does so already. */
  ensureWatching(): WorkerStatusWatcher {
    const { clock } = this.#statusChannel;
    if (this.#isClosed) throw new Error('the dashboard is shutting down');
    this.#lastUsedMs = clock.elapsedMs();
    this.#sampling.start();
    return (this.#watch ??= new WorkerStatusWatcher(this.#statusChannel));
  }

  async snapshot(): Promise<WorkerSnapshot> {
    const watch = this.ensureWatching();
    await endsWithin(this.#statusChannel.clock, watch.whenCaughtUpOrFailed, INITIAL_READ_WAIT_MS);
    const workers = this.#listApplicationWorkers(watch);
    const reports = workers.filter(({ isMissing }) => !isMissing).map(({ report }) => report);
    const reportsOf = groupReportsByHandler(workers);
    return {
      state: watch.isCaughtUp ? 'complete' : watch.error === undefined ? 'loading' : 'failed',
      error: watch.error?.message,
      workers,
      stalls: reports.flatMap(({ stalls }) => stalls),
      outboxes: reports.flatMap(({ outbox }) => outbox ?? []),
      tables: combineTables(reports.flatMap(({ tables }) => tables ?? [])),
      reportsOf: (plan) => reportsOf(handlerIdentityOf(plan)),
      pauseOf: (plan) => (watch.isCaughtUp ? watch.pauses.findPause(handlerIdentityOf(plan)) : undefined),
      activityHistoryOf: ({ name }) => this.#activityHistoryByHandler.get(name) ?? [],
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#stopWatching();
  }

  /** Leaves out the workers of other applications. This process is read directly, which also works in an outage. */
  #listApplicationWorkers(watch: WorkerStatusWatcher): KnownWorker[] {
    const handlers = this.#getHandlerPlans().map(handlerIdentityOf);
    const own = this.#localWorker?.statusReporter()?.buildReport(DISPLAY_ROW_LIMITS);
    // While the history is read, every worker would seem to be missing.
    const others = watch.isCaughtUp
      ? watch.workers().filter((each) => each.report.id !== own?.id && belongsToApplication(each, handlers))
      : [];
    return own === undefined
      ? others
      : [{ report: own, reportedMs: this.#statusChannel.clock.now(), isMissing: false }, ...others];
  }

  #sampleActivity(): void {
    const { clock } = this.#statusChannel;
    if (this.#watch === undefined || clock.elapsedMs() - this.#lastUsedMs > IDLE_TIMEOUT_MS) {
      return this.#stopWatching();
    }
    const atMs = clock.now();
    const reportsOf = groupReportsByHandler(this.#listApplicationWorkers(this.#watch));
    for (const plan of this.#getHandlerPlans()) {
      const figures = mergeReportFigures(reportsOf(handlerIdentityOf(plan)));
      if (figures === undefined) continue;
      const recent = (this.#activityHistoryByHandler.get(plan.name) ?? []).filter(
        (point) => atMs - point.atMs < HISTORY_RETENTION_MS,
      );
      this.#activityHistoryByHandler.set(plan.name, [
        ...recent,
        { atMs, perSecond: figures.perSecond, latency: figures.latency },
      ]);
    }
  }

  #stopWatching(): void {
    this.#sampling.stop();
    void this.#watch?.close();
    this.#watch = undefined;
  }
}
