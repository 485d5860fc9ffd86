// The routes that pause and resume a handler and unblock its keys: on all workers with the `status` option, otherwise in
// this process.
import type { WorkerReportCollector } from '../../operations/monitor/worker-snapshots.js';
import { sendCommand, waitUntilCaughtUp, type CommandResult } from '../../operations/workers/worker-commands.js';
import { unblock } from '../../../handlers/status/handler-controls.js';
import { handlerIdentityOf } from '../../../handlers/status/handler-identity.js';
import type { CommandAction } from '../../../handlers/status/report-types.js';
import type { DashboardContext } from '../context.js';
import { HttpError, postRoute, type Route, type RouteRequest } from '../route.js';
import { requireShownState } from '../shown-state.js';

export function handlerControlRoutes(
  context: DashboardContext,
  allWorkers: WorkerReportCollector | undefined,
): Route[] {
  const control = async (request: RouteRequest, command: CommandAction): Promise<Partial<CommandResult>> => {
    const handler = request.text('handler');
    request.addLogFields({ handler });
    if (allWorkers === undefined) return controlLocalHandler(context, handler, command);
    const plan = context.getHandlerPlans().find(({ name }) => name === handler);
    if (plan === undefined) throw new HttpError(404, `There is no handler "${handler}".`);
    const watch = allWorkers.ensureWatching();
    await waitUntilCaughtUp(watch);
    // A handler's state is the id of its pause.
    requireShownState(request, watch.pauses.findPause(handlerIdentityOf(plan))?.id ?? '', `handler "${handler}"`);
    const result = await sendCommand(watch, { ...handlerIdentityOf(plan), ...command }, { spec: plan.spec });
    request.addLogFields({ confirmed: result.confirmed.length, unconfirmed: result.unconfirmed.length });
    return result;
  };
  return [
    postRoute('handler/pause', 'pause a handler', (request) => {
      const reason = request.optionalText('reason')?.trim() || undefined;
      if (reason !== undefined) request.addLogFields({ reason });
      return control(request, { action: 'pause', reason });
    }),
    postRoute('handler/resume', 'resume a handler', (request) => control(request, { action: 'resume' })),
    ...(['release', 'skip'] as const).map((action) =>
      postRoute(`handler/${action}`, `${action} a blocked message`, async (request) => {
        const message = { topic: request.text('topic'), messageId: request.text('messageId') };
        request.addLogFields(message);
        const result = await control(request, { action, keys: { message } });
        if (result.unblocked !== 0) return result;
        const silent = result.unconfirmed?.[0]?.worker;
        throw silent === undefined
          ? new HttpError(409, 'The message no longer blocks its key.')
          : new HttpError(
              504,
              `No worker confirmed the ${action}, and ${silent} did not answer. It may still apply the ${action} within a minute.`,
            );
      }),
    ),
  ];
}

function controlLocalHandler(context: DashboardContext, name: string, command: CommandAction): Partial<CommandResult> {
  const runner = context.runners().find(({ plan }) => plan.name === name);
  if (runner === undefined) {
    throw new HttpError(404, `No handler "${name}" runs in this process. Set "status" to control all workers.`);
  }
  if (command.action !== 'pause' && command.action !== 'resume') return { unblocked: unblock(runner, command) };
  runner[command.action]();
  return {};
}
