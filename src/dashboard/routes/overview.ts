// The routes of the overview and the handler view.
import { unblock } from '../../operations/monitor/handler-controls.js';
import { Monitor } from '../../operations/monitor/monitor.js';
import type { SubscriptionRunner } from '../../runtime/subscription-runner.js';
import type { DashboardContext } from '../context.js';
import { deadLettersOf } from '../dead-letter-service.js';
import { HttpError, change, read, type Route } from '../route.js';
import { workflowOperations } from './workflows.js';

export function overviewRoutes(context: DashboardContext): Route[] {
  const monitor = new Monitor({
    application: () => ({ ...context.startPlan(), plans: context.plans() }),
    runners: context.runners,
    worker: context.config === undefined ? context.runtime : undefined,
    countDeadLetters: async () => deadLettersOf(context)?.browser.counts() ?? [],
    workflowProblems: () => context.service(workflowOperations).attention(),
  });
  context.onClose(() => monitor.close());
  const runnerOf = (name: string): SubscriptionRunner => {
    const runner = monitor.runner(name);
    if (runner !== undefined) return runner;
    throw new HttpError(404, `No handler "${name}" runs in this process. Use the dashboard of a worker that runs it.`);
  };
  return [
    read('overview', () => monitor.overview()),
    read('handler', async (request) => {
      const name = request.text('handler');
      const detail = await monitor.handler(name);
      if (detail === undefined) throw new HttpError(404, `There is no handler "${name}".`);
      return detail;
    }),
    ...(['pause', 'resume'] as const).map((action) =>
      change(`handler/${action}`, `${action} a handler`, (request) => {
        const handler = request.text('handler');
        request.log({ handler });
        runnerOf(handler)[action]();
        return {};
      }),
    ),
    ...(['release', 'skip'] as const).map((action) =>
      change(`handler/${action}`, `${action} a blocked message`, (request) => {
        const handler = request.text('handler');
        const message = { topic: request.text('topic'), messageId: request.text('messageId') };
        request.log({ handler, ...message });
        if (unblock(runnerOf(handler), action, message)) return {};
        throw new HttpError(409, 'The message no longer blocks its key.');
      }),
    ),
  ];
}
