// Opens a workflow client from the config, for the duration of one command.
import { seconds } from '../../../core/base/options.js';
import { ToolWorkflowClient } from '../../operations/tool-workflow-client.js';
import { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { Logger } from '../../../ports/logger.js';
import type { Transport } from '../../../ports/transport.js';
import type { WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { Runtime } from '../../../handlers/runtime.js';
import { embedded } from '../../../embedded.js';
import {
  registeredClientsOf,
  type RuntimeClientRegistration,
  type WorkflowClient,
} from '../../../workflow/client/workflow-client.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';

/** A client that wakes the workers through the broker. */
export async function openWorkflowClient(cli: Cli): Promise<WorkflowClient> {
  return (await connect(cli, () => cli.transport())).client;
}

/** Like `openWorkflowClient`, for commands that search across workflow types. */
export async function openWorkflowOperations(cli: Cli): Promise<WorkflowOperations> {
  const { runtime } = await connect(cli, () => cli.transport());
  return new WorkflowOperations(runtime, (await cli.loadWorkflowsConfig()).redact);
}

/** Like `openWorkflowClient`, with the host through which a command checks a call before it makes it. */
export async function openWorkflowRegistration(cli: Cli): Promise<RuntimeClientRegistration> {
  const { runtime } = await connect(cli, () => cli.transport());
  return registeredClientsOf(runtime)[0] as RuntimeClientRegistration;
}

/** A client for commands that send no events. It works while the broker is down. */
export async function openStoreOnlyWorkflowClient(cli: Cli): Promise<WorkflowClient> {
  return (await connect(cli, embedded)).client;
}

export async function openStoreOnlyWorkflowRegistration(cli: Cli): Promise<RuntimeClientRegistration> {
  return registeredClientsOf((await connect(cli, embedded)).runtime)[0] as RuntimeClientRegistration;
}

export async function openStoreOnlyWorkflowOperations(cli: Cli): Promise<WorkflowOperations> {
  return new WorkflowOperations((await connect(cli, embedded)).runtime, (await cli.loadWorkflowsConfig()).redact);
}

/** @throws CliError if the store is in the memory of a worker */
export function requireDurableStore({ name }: WorkflowStore): void {
  if (name !== 'memory') return;
  throw new CliError(
    'the workflow store is in memory, so this command cannot reach it; use sqliteWorkflowStore() or postgresWorkflowStore()',
    EXIT.usage,
  );
}

async function connect(
  cli: Cli,
  createTransport: () => Transport | Promise<Transport>,
): Promise<{ runtime: Runtime; client: WorkflowClient }> {
  const { store, definitions } = await cli.loadWorkflowsConfig();
  requireDurableStore(store);
  const { namespace, topics, workflowCodec } = await cli.config();
  const warn = (message: string): void => cli.out.printToStderr(`warning: ${message}`);
  const logger: Logger = { debug: () => undefined, info: () => undefined, warn, error: warn };
  const transport = await createTransport();
  const runtime = await Runtime.start({ transport, handlers: [], logger, namespace, topics, workflowCodec });
  cli.addCleanup(() => runtime.drain({ deadlineMs: seconds(5) }));
  return { runtime, client: await ToolWorkflowClient.connect({ runtime, store, contracts: definitions }) };
}
