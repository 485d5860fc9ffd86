// The workers of a namespace and the combined figures of their handlers, from their reports alone.
import type { AllWorkersPause } from '../../../handlers/status/pause-state.js';
import type { HandlerIdentity } from '../../../handlers/status/report-types.js';
import { isSameHandler, isSameSubscription } from '../../../handlers/status/handler-identity.js';
import { mergeReportFigures, mergeReportLists } from '../monitor/combined-figures.js';
import { compareByUrgency, computeHandlerStatus } from '../monitor/handler-status.js';
import type { HandlerFailureLists, HandlerStatus, WorkerFigures, WorkerRow } from '../monitor/types.js';
import { groupReportsByHandler, buildWorkerRows } from '../monitor/worker-rows.js';
import type { WorkerStatusWatcher } from './worker-status-watcher.js';

export interface HandlerRow extends HandlerIdentity, HandlerFailureLists {
  readonly status: HandlerStatus;
  readonly pause: AllWorkersPause | undefined;
  /** Undefined if no worker reports the handler. */
  readonly figures: WorkerFigures | undefined;
}

export interface StatusSummary {
  readonly workers: readonly WorkerRow[];
  /** Handlers with a problem come first. */
  readonly handlers: readonly HandlerRow[];
}

/** @param expected handlers to list even if no worker reports them. */
export function buildStatusSummary(watch: WorkerStatusWatcher, expected: readonly HandlerIdentity[]): StatusSummary {
  const workers = watch.workers();
  const reportsOf = groupReportsByHandler(workers);
  const known = [...expected, ...workers.flatMap(({ report }) => report.handlers)];
  // The pause of a renamed handler still has the old name.
  const all = [
    ...known,
    ...watch.pauses.list().filter((pause) => !known.some((each) => isSameSubscription(each, pause))),
  ];
  const handlers = distinctHandlers(all).map((identity): HandlerRow => {
    const { handler, subscription } = identity;
    const sources = reportsOf(identity);
    const figures = mergeReportFigures(sources);
    const pause = watch.pauses.findPause(identity);
    const facts = { sources, worker: figures, pause, subscription: undefined, history: [] };
    const status = computeHandlerStatus({ ...facts, workerScope: 'workers', knowsAllWorkers: true });
    return { handler, subscription, sources: identity.sources, status, pause, figures, ...mergeReportLists(sources) };
  });
  return { workers: buildWorkerRows(workers), handlers: handlers.sort(compareByUrgency) };
}

/** Prefers the identities with sources, because one without would stand for every deployment. */
function distinctHandlers(all: readonly HandlerIdentity[]): HandlerIdentity[] {
  const distinct: HandlerIdentity[] = [];
  for (const each of all.toSorted((a, b) => Number(a.sources === undefined) - Number(b.sources === undefined))) {
    if (!distinct.some((known) => isSameHandler(known, each))) distinct.push(each);
  }
  return distinct;
}
