// Describes each worker, and groups the workers' reports by handler.
import type { HandlerReport } from '../../runtime/status/report-types.js';
import { handlerIdentityKey } from '../../runtime/status/status-messages.js';
import type { KnownWorker } from '../workers/worker-status-watcher.js';
import { sumCounts, type WorkerHandlerReport } from './combined-figures.js';
import type { WorkerRow } from './types.js';

/** By `handlerIdentityKey`. The figures of a missing worker are outdated, so they are left out. */
export function groupReportsByHandler(workers: readonly KnownWorker[]): Map<string, WorkerHandlerReport[]> {
  const sources = new Map<string, WorkerHandlerReport[]>();
  for (const { report } of workers.filter(({ isMissing }) => !isMissing))
    for (const handler of report.handlers) {
      const key = handlerIdentityKey(handler);
      const known = sources.get(key) ?? [];
      known.push({ ...handler, worker: report.id });
      sources.set(key, known);
    }
  return sources;
}

/** Workers with a problem come first. */
export function buildWorkerRows(workers: readonly KnownWorker[]): WorkerRow[] {
  const rank = ({ state, problem }: WorkerRow): number => (state === 'missing' ? 0 : problem === undefined ? 2 : 1);
  return workers.map(toWorkerRow).sort((a, b) => rank(a) - rank(b));
}

function toWorkerRow({ report, reportedMs, isMissing }: KnownWorker): WorkerRow {
  const { id, host, processId, version, pulseworkVersion, startedMs, handlers, stalls, controlError, outbox } = report;
  const commandProblem = controlError && `Receives no commands: ${controlError}`;
  return {
    ...{ id, host, processId, version, pulseworkVersion, startedMs, reportedMs },
    state: isMissing ? 'missing' : report.state,
    problem: stalls[0]?.reason ?? commandProblem ?? degradedReason(handlers) ?? outbox?.reason,
    handlers: handlers.length,
    perSecond: isMissing ? undefined : sumCounts(handlers.map(({ perSecond }) => perSecond)),
  };
}

function degradedReason(handlers: readonly HandlerReport[]): string | undefined {
  const degraded = handlers.find(({ health }) => health.state === 'degraded');
  return degraded && `${degraded.handler}: ${degraded.health.reason ?? 'stalled'}`;
}
