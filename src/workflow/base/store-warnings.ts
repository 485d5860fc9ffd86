// Warns at start if the workflow store does not fit the broker or the split into processes.
import type { Logger } from '../../ports/logger.js';
import type { Transport } from '../../ports/transport.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';

/** @param otherNames the workflow types that `only` leaves to other processes */
export function warnOfUnsuitableStore(
  store: Pick<WorkflowStore, 'name'>,
  transport: Pick<Transport, 'name' | 'isVolatile'>,
  otherNames: readonly string[],
  logger: Logger,
): void {
  if (transport.isVolatile === true && store.name !== 'memory') {
    logger.warn(
      'the workflow store is durable, but the broker is in memory: a restart loses published messages and remote step requests; use embedded({ store: sqliteStore({ dir }) })',
      { store: store.name },
    );
  }
  if (otherNames.length > 0 && store.name === 'memory' && transport.name !== 'embedded') {
    logger.warn(
      'other processes cannot run the workflows that "only" leaves out, because the store is in memory; use postgresWorkflowStore() or sqliteWorkflowStore()',
      { workflows: otherNames },
    );
  }
}
