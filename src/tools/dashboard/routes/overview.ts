// The routes of the overview, the handler view and the list of workers.
import { Monitor, type WorkflowFigures } from '../../operations/monitor/monitor.js';
import { readOutboxBacklog } from '../../operations/monitor/outbox-figures.js';
import type { WorkflowProblem } from '../../operations/monitor/types.js';
import { buildWorkflowWaits } from '../../operations/monitor/waiting.js';
import { WorkerReportCollector } from '../../operations/monitor/worker-snapshots.js';
import { withoutCommands } from '../command-wording.js';
import type { DashboardContext } from '../context.js';
import { deadLetterServiceOf } from '../dead-letter-service.js';
import { HttpError, getRoute, type Route } from '../route.js';
import { handlerControlRoutes } from './handler-controls.js';
import { brokerProbeFor } from './session.js';
import { workflowOperations } from './workflows.js';

export function overviewRoutes(context: DashboardContext): Route[] {
  const { config, transport, clock, getHandlerPlans } = context;
  const { options, fullName } = context.startPlan();
  const worker = config === undefined ? context : undefined;
  const { status, outbox } = config ?? options;
  const allWorkers = status
    ? new WorkerReportCollector({ transport, clock, fullName }, getHandlerPlans, worker)
    : undefined;
  const monitor = new Monitor({
    getStartPlan: () => ({ ...context.startPlan(), plans: context.getHandlerPlans() }),
    runners: context.runners,
    worker,
    allWorkers,
    brokerProbe: context.getOrCreateService(brokerProbeFor),
    countDeadLetters: async () => deadLetterServiceOf(context)?.browser.countLettersByQueue() ?? [],
    countLettersByOwner: async (queue) => deadLetterServiceOf(context)?.browser.countLettersByOwner(queue),
    workflowProblems: () => listWorkflowProblems(context),
    workflowSummaries: () => summarizeWorkflows(context),
    readOutbox: outbox && (() => readOutboxBacklog(outbox.store, clock, worker !== undefined)),
  });
  context.onClose(() => monitor.close());
  context.onClose(() => allWorkers?.close());
  context.onChange(() => monitor.expireCounts());
  return [
    getRoute('overview', () => monitor.overview()),
    getRoute('handler', async (request) => {
      const name = request.text('handler');
      const detail = await monitor.handlerDetail(name);
      if (detail === undefined) throw new HttpError(404, `There is no handler "${name}".`);
      return detail;
    }),
    getRoute('workers', () => monitor.workers()),
    ...handlerControlRoutes(context, allWorkers),
  ];
}

async function listWorkflowProblems(context: DashboardContext): Promise<WorkflowProblem[]> {
  const groups = await context.getOrCreateService(workflowOperations).listProblemGroups();
  return groups.map((group) => ({ ...group, reason: group.reason && withoutCommands(group.reason) }));
}

async function summarizeWorkflows(context: DashboardContext): Promise<WorkflowFigures[]> {
  const operations = context.getOrCreateService(workflowOperations);
  const names = operations.workflowNames;
  const counts = await operations.countWaiting(names);
  const waits = buildWorkflowWaits(counts, await operations.listPausedTypes());
  return names.map((name) => ({
    name,
    waits: waits.filter((row) => row.name === name),
    outputs: operations.outputsOf(name).map((topic) => context.startPlan().fullName(topic)),
    counts: Object.fromEntries(counts.filter((each) => each.name === name).map(({ status, count }) => [status, count])),
  }));
}
