// Describes each worker, and groups the workers' reports by handler.
import type { HandlerIdentity, HandlerReport } from '../../../handlers/status/report-types.js';
import { isSameHandler } from '../../../handlers/status/handler-identity.js';
import type { KnownWorker } from '../workers/worker-status-watcher.js';
import { sumCounts, type WorkerHandlerReport } from './combined-figures.js';
import type { WorkerRow } from './types.js';

/** Returns a lookup. The figures of a missing worker are outdated, so they are left out. */
export function groupReportsByHandler(
  workers: readonly KnownWorker[],
): (handler: HandlerIdentity) => WorkerHandlerReport[] {
  const reportsByName = new Map<string, WorkerHandlerReport[]>();
  for (const { report } of workers.filter(({ isMissing }) => !isMissing)) {
    for (const each of report.handlers) {
      const known = reportsByName.get(each.handler) ?? [];
      known.push({ ...each, worker: report.id });
      reportsByName.set(each.handler, known);
    }
  }
  return (identity) => reportsByName.get(identity.handler)?.filter((each) => isSameHandler(each, identity)) ?? [];
}

/** A worker without handlers, such as an outbox relay, could belong to any application. */
export function belongsToApplication({ report }: KnownWorker, handlers: readonly HandlerIdentity[]): boolean {
  return (
    report.handlers.length === 0 || report.handlers.some((each) => handlers.some((own) => isSameHandler(each, own)))
  );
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
    id,
    host,
    processId,
    version,
    pulseworkVersion,
    startedMs,
    reportedMs,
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
