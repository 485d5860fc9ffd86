// The workers of a namespace and the combined figures of their handlers, from their reports alone.
import type { SharedPause } from '../../runtime/status/pause-state.js';
import type { HandlerIdentity } from '../../runtime/status/report-types.js';
import { identityKey } from '../../runtime/status/status-messages.js';
import { combinedFigures, combinedLists } from '../monitor/combined-figures.js';
import { byUrgency, handlerStatus } from '../monitor/handler-status.js';
import type { HandlerLists, HandlerStatus, WorkerFigures, WorkerRow } from '../monitor/types.js';
import { sourcesByHandler, workerRows } from '../monitor/worker-rows.js';
import type { WorkerWatch } from './worker-watch.js';

export interface HandlerRow extends HandlerIdentity, HandlerLists {
  readonly status: HandlerStatus;
  readonly pause: SharedPause | undefined;
  /** Undefined if no worker reports the handler. */
  readonly figures: WorkerFigures | undefined;
}

export interface StatusSummary {
  readonly workers: readonly WorkerRow[];
  /** Handlers with a problem come first. */
  readonly handlers: readonly HandlerRow[];
}

/** @param expected handlers to list even if no worker reports them. */
export function statusSummary(watch: WorkerWatch, expected: readonly HandlerIdentity[]): StatusSummary {
  const workers = watch.workers();
  const byHandler = sourcesByHandler(workers);
  const all = [...expected, ...workers.flatMap(({ report }) => report.handlers), ...watch.pauses.list()];
  const handlers = [...new Map(all.map((each) => [identityKey(each), each]))].map(([key, identity]): HandlerRow => {
    const { handler, subscription } = identity;
    const sources = byHandler.get(key) ?? [];
    const [figures, pause] = [combinedFigures(sources), watch.pauses.of(identity)];
    const facts = { sources, worker: figures, pause, subscription: undefined, history: [] };
    const status = handlerStatus({ ...facts, workerScope: 'workers', knowsAllWorkers: true });
    return { handler, subscription, status, pause, figures, ...combinedLists(sources) };
  });
  return { workers: workerRows(workers), handlers: handlers.sort(byUrgency) };
}
