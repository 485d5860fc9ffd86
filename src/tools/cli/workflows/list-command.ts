// `pulsework workflows list`.
import type { Command } from 'commander';
import { WORKFLOW_STATUSES } from '../../../core/formats/workflow-journal.js';
import { describeErrorOrWait } from '../../operations/workflows/descriptions.js';
import { describeFailingSteps } from '../../operations/workflows/failing-steps.js';
import { findById } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowFilter, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { listWorkflows } from '../../../workflow/client/list-workflows.js';
import type { RuntimeClientRegistration } from '../../../workflow/client/workflow-client.js';
import { workflowNameOf } from '../../../workflow/define/definition.js';
import { notRegisteredError } from '../../../workflow/define/workflow-errors.js';
import { parsePositiveInteger, rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { addFilterOptions, filterOf, type FilterFlags } from './bulk-driver.js';
import { openStoreOnlyWorkflowRegistration } from './client.js';

interface Flags extends FilterFlags {
  readonly limit: number;
  readonly oldest?: boolean;
  readonly count?: boolean;
}

const DEFAULT_LIST_LIMIT = 50;
/** Records include their inputs, so few are read at a time. */
const COUNT_PAGE_SIZE = 200;

export function addListCommand(group: Command, cli: Cli): void {
  const command = cli.addCommand(group, 'list [name]', {
    description: 'List or count workflows, newest first.',
    examples: [
      'pulsework workflows list checkout --status failed --since 2h',
      'pulsework workflows list checkout --until 30d --count',
    ],
    connectsToBroker: false,
  });
  // Scripts may repeat the other filters, whose last value counts.
  rejectRepeatedFilters(command, ['id']);
  addFilterOptions(command, cli, WORKFLOW_STATUSES)
    .option('--limit <count>', 'the maximum number of workflows to list', parsePositiveInteger, DEFAULT_LIST_LIMIT)
    .option('--oldest', 'list the oldest first')
    .option('--count', 'print only the number of all matches')
    .action((name: string | undefined, flags: Flags) => (flags.count === true ? count : list)(cli, name, flags));
}

async function list(cli: Cli, name: string | undefined, flags: Flags): Promise<void> {
  const { limit, oldest } = flags;
  const order = oldest ? 'oldest' : 'newest';
  const registration = await openStoreOnlyWorkflowRegistration(cli);
  const found = await readPage(
    cli,
    registration,
    { ...filterOf(name, flags), order, limit: limit + 1 },
    !cli.isJsonOutput,
  );
  const records = found.slice(0, limit);
  if (cli.isJsonOutput) for (const record of records) cli.out.printJson(record);
  else if (records.length === 0) cli.out.printToStderr('No workflows found.');
  else {
    cli.out.printTable(['NAME', 'ID', 'STATUS', 'STARTED', 'DETAIL'], await toTableRows(registration, records));
  }
  if (found.length > limit) cli.out.printToStderr(`Showing the first ${limit}; raise --limit to see more.`);
}

async function count(cli: Cli, name: string | undefined, flags: Flags): Promise<void> {
  const registration = await openStoreOnlyWorkflowRegistration(cli);
  let total = 0;
  let after: WorkflowRecord | undefined;
  do {
    const page = await readPage(cli, registration, { ...filterOf(name, flags), after, limit: COUNT_PAGE_SIZE }, true);
    total += page.length;
    cli.out.showProgress(`${total} so far`);
    after = flags.id === undefined ? page[COUNT_PAGE_SIZE - 1] : undefined;
  } while (after !== undefined);
  cli.printResult({ count: total }, () => cli.out.printLine(String(total)));
}

/** A name without a definition is still known if the store has workflows with it. */
async function readPage(
  cli: Cli,
  { client, host }: RuntimeClientRegistration,
  { id, ...filter }: WorkflowFilter & Pick<FilterFlags, 'id'>,
  omitsValues: boolean,
): Promise<readonly WorkflowRecord[]> {
  const { name } = filter;
  const { definitions } = await cli.loadWorkflowsConfig();
  const names = [...new Set(definitions.flatMap((definition) => workflowNameOf(definition) ?? []))];
  if (name !== undefined && !names.includes(name) && (await client.list({ name, limit: 1 })).length === 0) {
    throw notRegisteredError(name, names);
  }
  if (id === undefined) return listWorkflows(host, filter, omitsValues);
  const searched = name === undefined ? names : [name];
  return (await Promise.all(searched.map((each) => findById(client, { name: each, id }, filter)))).flat();
}

async function toTableRows(
  { client, host }: RuntimeClientRegistration,
  records: readonly WorkflowRecord[],
): Promise<(string | undefined)[][]> {
  const { runs } = host.records.quiet;
  const failures = await describeFailingSteps(
    { measure: (key) => runs.measure(key), clientFor: () => client },
    records,
  );
  return records.map((record) => {
    const { name, id, status, createdMs } = record;
    const detail = describeErrorOrWait(record, failures.get(record));
    return [name, id, status, new Date(createdMs).toISOString(), detail?.slice(0, 100)];
  });
}
