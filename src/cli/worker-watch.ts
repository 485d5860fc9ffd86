// Connects a command to the status channel of the workers.
import { planApplication } from '../operations/application-plan.js';
import { resolveFullTopicName } from '../operations/config.js';
import { buildStatusSummary, type StatusSummary } from '../operations/workers/status-summary.js';
import { waitUntilCaughtUp } from '../operations/workers/worker-commands.js';
import { WorkerStatusWatcher } from '../operations/workers/worker-status-watcher.js';
import { handlerIdentityOf } from '../runtime/status/observed-runner.js';
import { systemClock } from '../system/system-clock.js';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';

/** Works without a config file too, because the reports name the handlers. */
export async function watchWorkers(cli: Cli): Promise<{ watch: WorkerStatusWatcher; summary: StatusSummary }> {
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
  return { watch, summary: buildStatusSummary(watch, plans.map(handlerIdentityOf)) };
}
