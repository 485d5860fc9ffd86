// Provides the reports behind the monitor's figures: those of all workers with the `status` option, otherwise that of
// the worker in this process.
import { minutes } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/waits.js';
import type { Timer } from '../../ports/clock.js';
import type { OutboxHealth, StallHealth } from '../../ports/runtime-view.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import type { RuntimeInternals } from '../../runtime/runtime.js';
import { HISTORY_MS, SAMPLE_INTERVAL_MS, type ActivityPoint } from '../../runtime/status/handler-activity.js';
import { identityOf } from '../../runtime/status/observed-runner.js';
import type { SharedPause } from '../../runtime/status/pause-state.js';
import { identityKey } from '../../runtime/status/status-messages.js';
import { WorkerWatch, type KnownWorker, type StatusChannel } from '../workers/worker-watch.js';
import { SHOWN_ROWS, combinedFigures, type HandlerSource } from './combined-figures.js';
import { sourcesByHandler } from './worker-rows.js';

const FIRST_RESULT_WAIT_MS = 500;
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
  readonly outbox: Pick<OutboxHealth, 'reason' | 'refused'> | undefined;
  readonly sourcesOf: (plan: HandlerPlan) => readonly HandlerSource[];
  readonly pauseOf: (plan: HandlerPlan) => SharedPause | undefined;
  readonly pointsOf: (plan: HandlerPlan) => readonly ActivityPoint[];
}

export function localSnapshot(worker: LocalWorker | undefined): WorkerSnapshot {
  const activities = worker?.activity().handlers;
  return {
    state: 'complete',
    error: undefined,
    workers: [],
    stalls: worker?.runtime.stalls() ?? [],
    outbox: worker?.runtime.outboxHealth(),
    sourcesOf: ({ name }) => [activities?.get(name)?.report(SHOWN_ROWS) ?? []].flat(),
    pauseOf: () => undefined,
    pointsOf: ({ name }) => activities?.get(name)?.points ?? [],
  };
}

export class AllWorkers {
  readonly #channel: StatusChannel;
  readonly #plans: () => readonly HandlerPlan[];
  readonly #localWorker: LocalWorker | undefined;
  readonly #activityPoints: Map<string, readonly ActivityPoint[]> = new Map();
  #watch: WorkerWatch | undefined;
  #timer: Timer | undefined;
  #lastUsedMs = 0;
  #isClosed = false;

  constructor(channel: StatusChannel, plans: () => readonly HandlerPlan[], localWorker: LocalWorker | undefined) {
    this.#channel = channel;
    this.#plans = plans;
    this.#localWorker = localWorker;
  }

  /** Starts to read the reports, unless it does so already. */
  watch(): WorkerWatch {
    const { clock } = this.#channel;
    if (this.#isClosed) throw new Error('the dashboard is shutting down');
    this.#lastUsedMs = clock.elapsedMs();
    this.#timer ??= clock.setTimer(SAMPLE_INTERVAL_MS, () => this.#sample());
    return (this.#watch ??= new WorkerWatch(this.#channel));
  }

  async snapshot(): Promise<WorkerSnapshot> {
    const watch = this.watch();
    await endsWithin(this.#channel.clock, watch.firstResult, FIRST_RESULT_WAIT_MS);
    const workers = this.#workers(watch);
    const reports = workers.filter(({ isMissing }) => !isMissing).map(({ report }) => report);
    const sources = sourcesByHandler(workers);
    return {
      state: watch.isLive ? 'complete' : watch.error === undefined ? 'loading' : 'failed',
      error: watch.error?.message,
      workers,
      stalls: reports.flatMap(({ stalls }) => stalls),
      outbox: reports.find(({ outbox }) => outbox?.reason !== undefined || Boolean(outbox?.refused))?.outbox,
      sourcesOf: (plan) => sources.get(identityKey(identityOf(plan))) ?? [],
      pauseOf: (plan) => (watch.isLive ? watch.pauses.of(identityOf(plan)) : undefined),
      pointsOf: ({ name }) => this.#activityPoints.get(name) ?? [],
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#stopWatching();
  }

  /** Leaves out the workers of other applications. This process is read directly, which also works in an outage. */
  #workers(watch: WorkerWatch): KnownWorker[] {
    const handlers = new Set(this.#plans().map((plan) => identityKey(identityOf(plan))));
    const own = this.#localWorker?.statusReporter()?.report(SHOWN_ROWS);
    const isRelated = ({ report }: KnownWorker): boolean =>
      report.handlers.length === 0 || report.handlers.some((each) => handlers.has(identityKey(each)));
    // While the history is read, every worker would seem to be missing.
    const others = watch.isLive ? watch.workers().filter((each) => each.report.id !== own?.id && isRelated(each)) : [];
    return own === undefined
      ? others
      : [{ report: own, reportedMs: this.#channel.clock.now(), isMissing: false }, ...others];
  }

  #sample(): void {
    const { clock } = this.#channel;
    if (this.#watch === undefined || clock.elapsedMs() - this.#lastUsedMs > IDLE_TIMEOUT_MS)
      return this.#stopWatching();
    this.#timer = clock.setTimer(SAMPLE_INTERVAL_MS, () => this.#sample());
    const [atMs, sources] = [clock.now(), sourcesByHandler(this.#workers(this.#watch))];
    for (const plan of this.#plans()) {
      const figures = combinedFigures(sources.get(identityKey(identityOf(plan))) ?? []);
      if (figures === undefined) continue;
      const recent = (this.#activityPoints.get(plan.name) ?? []).filter((point) => atMs - point.atMs < HISTORY_MS);
      this.#activityPoints.set(plan.name, [
        ...recent,
        { atMs, perSecond: figures.perSecond, latency: figures.latency },
      ]);
    }
  }

  #stopWatching(): void {
    this.#timer?.cancel();
    void this.#watch?.close();
    this.#timer = this.#watch = undefined;
  }
}
