// The routes of the overview, the handler view and the list of workers.
import { Monitor } from '../../operations/monitor/monitor.js';
import { AllWorkers } from '../../operations/monitor/worker-sources.js';
import type { DashboardContext } from '../context.js';
import { deadLettersOf } from '../dead-letter-service.js';
import { HttpError, getRoute, type Route } from '../route.js';
import { handlerControlRoutes } from './handler-controls.js';
import { brokerProbeFor } from './session.js';
import { workflowOperations } from './workflows.js';

export function overviewRoutes(context: DashboardContext): Route[] {
  const { config, transport, clock, plans } = context;
  const { options, fullName } = context.startPlan();
  const worker = config === undefined ? context : undefined;
  const hasStatus = Boolean((config ?? options).status);
  const allWorkers = hasStatus ? new AllWorkers({ transport, clock, fullName }, plans, worker) : undefined;
  const monitor = new Monitor({
    application: () => ({ ...context.startPlan(), plans: context.plans() }),
    runners: context.runners,
    worker,
    allWorkers,
    probe: context.service(brokerProbeFor),
    countDeadLetters: async () => deadLettersOf(context)?.browser.counts() ?? [],
    workflowProblems: () => context.service(workflowOperations).attention(),
  });
  context.onClose(() => monitor.close());
  context.onClose(() => allWorkers?.close());
  return [
    getRoute('overview', () => monitor.overview()),
    getRoute('handler', async (request) => {
      const name = request.text('handler');
      const detail = await monitor.handler(name);
      if (detail === undefined) throw new HttpError(404, `There is no handler "${name}".`);
      return detail;
    }),
    getRoute('workers', () => monitor.workers()),
    ...handlerControlRoutes(context, allWorkers),
  ];
}
