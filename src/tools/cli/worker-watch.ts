// Connects a command to the status channel of the workers.
import { Handlers } from '../operations/workers/handlers.js';
import { describeMissingCheck, type ConsumerCheck } from '../operations/workers/silent-consumers.js';
import type { WorkerWatch } from '../operations/workers/worker-watch.js';
import type { Cli } from './cli.js';
import { EXIT } from './exit-codes.js';

/** Works without a config file too, because the reports name the handlers. */
export async function watchWorkers(cli: Cli): Promise<WorkerWatch> {
  const known = await new Handlers({ ...(await cli.config()), transport: await cli.transport() }).watchWorkers();
  cli.addCleanup(() => known.watch.close());
  return known;
}

/** Names a check that was not done. One that was tried fails the command. */
export function reportMissingConsumerCheck(cli: Cli, check: ConsumerCheck | undefined): void {
  const warning = describeMissingCheck(check);
  if (warning !== undefined) cli.out.printToStderr(warning);
  if (check?.state === 'failed') cli.exitCode = EXIT.failed;
}
