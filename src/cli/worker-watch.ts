// Connects a command to the status channel of the workers.
import { planApplication } from '../operations/application-plan.js';
import { resolveFullTopicName } from '../operations/config.js';
import type { ConsumerCheck } from '../operations/workers/silent-consumers.js';
import { buildStatusSummary, type StatusSummary } from '../operations/workers/status-summary.js';
import { waitUntilCaughtUp } from '../operations/workers/worker-commands.js';
import { WorkerStatusWatcher } from '../operations/workers/worker-status-watcher.js';
import type { HandlerPlan } from '../runtime/plan/handler-plan.js';
import { handlerIdentityOf } from '../runtime/status/handler-identity.js';
import { systemClock } from '../system/system-clock.js';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';

export interface WorkerWatch {
  readonly watch: WorkerStatusWatcher;
  readonly summary: StatusSummary;
  /** The handlers of the config. */
  readonly plans: readonly HandlerPlan[];
}

/** Works without a config file too, because the reports name the handlers. */
export async function watchWorkers(cli: Cli): Promise<WorkerWatch> {
  const config = await cli.config();
  const { plans } = planApplication(config);
  if (plans.length > 0 && !config.status)
    throw new CliError(
      'the workers do not report their status; add "status: true" to the config and deploy',
      EXIT.usage,
    );
  const fullName = (name: string): string => resolveFullTopicName(config, name);
  const watch = new WorkerStatusWatcher({ transport: await cli.transport(), clock: systemClock, fullName });
  cli.addCleanup(() => watch.close());
  await waitUntilCaughtUp(watch);
  return { watch, plans, summary: buildStatusSummary(watch, plans.map(handlerIdentityOf)) };
}

/** Names a check that was not done. One that was tried fails the command. */
export function reportMissingConsumerCheck(cli: Cli, check: ConsumerCheck | undefined): void {
  if (check === undefined || check.state === 'checked') return;
  const verb = check.state === 'failed' ? 'could not be' : 'were not';
  cli.out.printToStderr(
    `Workers without "status" keep running. The broker's consumers ${verb} checked: ${check.reason}`,
  );
  if (check.state === 'failed') cli.exitCode = EXIT.failed;
}
