// `pulsework workflows export`: the history of one workflow, or of all that match the filters.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { WORKFLOW_STATUSES } from '../../../core/formats/workflow-journal.js';
import { skipReasonOf } from '../../operations/workflows/bulk-actions.js';
import { searchAll } from '../../operations/workflows/bulk-selection.js';
import { limitHeapGrowth } from '../../../system/heap-growth.js';
import { waitForRealEventLoopTurn } from '../../../system/real-event-loop.js';
import { rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { addFilterOptions, filterOf, type FilterFlags } from './bulk-driver.js';
import { openStoreOnlyWorkflowClient, openStoreOnlyWorkflowOperations } from './client.js';

const FILTER_FLAGS = ['status', 'since', 'until', 'id'] as const;

export function addExportCommand(group: Command, cli: Cli): void {
  const command = cli.addCommand(group, 'export <name> [id]', {
    description: 'Print the history of one workflow or of all matches, as one line of JSON each.',
    examples: [
      'pulsework workflows export checkout order-1 > order-1.json',
      'pulsework workflows export checkout --status completed --since 2h > histories.ndjson',
    ],
    connectsToBroker: false,
  });
  rejectRepeatedFilters(addFilterOptions(command, cli, WORKFLOW_STATUSES), FILTER_FLAGS).action(
    (name: string, id: string | undefined, flags: FilterFlags) =>
      id === undefined ? exportMatches(cli, name, flags) : exportOne(cli, name, id, flags),
  );
}

function hasFilter(flags: FilterFlags): boolean {
  return flags.attribute !== undefined || FILTER_FLAGS.some((flag) => flags[flag] !== undefined);
}

async function exportOne(cli: Cli, name: string, id: string, flags: FilterFlags): Promise<void> {
  if (hasFilter(flags)) throw new CliError('pass an id or filters, not both', EXIT.usage);
  cli.out.printJson(await (await openStoreOnlyWorkflowClient(cli)).history(name, id));
}

async function exportMatches(cli: Cli, name: string, flags: FilterFlags): Promise<void> {
  // An empty variable in a script must not turn the export of one customer's history into that of all customers.
  if (!hasFilter(flags)) {
    throw new CliError('pass an id or a filter; --since 1970-01-01T00:00Z exports the whole type', EXIT.usage);
  }
  const { out } = cli;
  const operations = await openStoreOnlyWorkflowOperations(cli);
  const client = operations.clientFor(name);
  limitHeapGrowth();
  let exported = 0;
  for await (const { id } of searchAll(operations, filterOf(name, flags), [flags.status])) {
    try {
      out.printJson(await client.history(name, id));
      exported += 1;
    } catch (error) {
      out.printToStderr(`Skipped: ${skipReasonOf({ name, id }, error)}`);
      cli.exitCode = EXIT.failed;
    }
    out.showProgress(`Exported ${exported}`);
    await out.waitForDrain();
    // SQLite answers synchronously, and libsql frees a query's memory in a finalizer, which needs a turn of the loop.
    await waitForRealEventLoopTurn();
  }
  out.printToStderr(`Exported ${pluralizeCount(exported, 'workflow')}.`);
}
