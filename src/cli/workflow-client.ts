// Opens a workflow client from the config, for the duration of one command.
import { seconds } from '../core/base/options.js';
import type { Logger } from '../ports/logger.js';
import type { Transport } from '../ports/transport.js';
import { Runtime } from '../runtime/runtime.js';
import { embedded } from '../embedded.js';
import { WorkflowClient } from '../workflow/workflow-client.js';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';

/** A client that wakes the workers through the broker. */
export async function workflowClient(cli: Cli): Promise<WorkflowClient> {
  return connect(cli, () => cli.transport());
}

/** A client for commands that send no events. It works while the broker is down. */
export function workflowReader(cli: Cli): Promise<WorkflowClient> {
  return connect(cli, embedded);
}

async function connect(cli: Cli, createTransport: () => Transport | Promise<Transport>): Promise<WorkflowClient> {
  const { store, definitions } = await cli.workflows();
  if (store.name === 'memory')
    throw new CliError(
      'the workflow store is in memory, so this command cannot reach it; use sqliteWorkflowStore() or postgresWorkflowStore()',
      EXIT.usage,
    );
  const { namespace, topics } = await cli.config();
  const warn = (message: string): void => cli.out.note(`warning: ${message}`);
  const logger: Logger = { debug: () => undefined, info: () => undefined, warn, error: warn };
  const transport = await createTransport();
  const runtime = await Runtime.start({ transport, handlers: [], logger, namespace, topics });
  cli.defer(() => runtime.drain({ deadlineMs: seconds(5) }));
  return WorkflowClient.connect({ runtime, store, contracts: definitions });
}
