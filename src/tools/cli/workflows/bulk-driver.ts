// What the bulk commands on workflows share: their filters, and the order of preview, confirmation and report.
import { Option, type Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import type { WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { BulkResult } from '../../operations/workflows/bulk-actions.js';
import type { BulkFilter, SelectionScope } from '../../operations/workflows/bulk-selection.js';
import { nameValueCollector, parsePointInTime, rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { EXIT } from '../exit-codes.js';
import { mergeReasons } from './bulk-notes.js';

/** The selection stays in memory, so that the command changes only the workflows that it has listed. */
const MAX_WORKFLOWS_PER_COMMAND = 100_000;

export interface FilterFlags {
  readonly status?: WorkflowStatus;
  readonly attribute?: Readonly<Record<string, string>>;
  readonly since?: Date;
  readonly until?: Date;
  readonly id?: string | undefined;
}

export interface BulkFlags extends FilterFlags {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

/** A selection, and what a command does with it. */
export interface BulkJob<Workflow> {
  readonly workflows: readonly Workflow[];
  readonly hasMore: boolean;
  /** The workflows that the selection had to skip. */
  readonly skipped?: BulkResult['skipped'] | undefined;
  /** More fields for `--json`, in the preview and the result. */
  readonly fields?: object;
  /** Printed on standard error, below the table. */
  readonly notes: readonly string[];
  readonly header: readonly string[];
  /** The verb of the result, such as `Retried`. */
  readonly past: string;
  /** Replaces the result if nothing is selected. */
  readonly none?: string;
  rowOf(workflow: Workflow): readonly (string | undefined)[];
  /** @param count such as `2 workflows` */
  question(count: string): string;
  perform(onProgress: (done: number) => void): Promise<BulkResult>;
}

export function addFilterOptions(command: Command, cli: Cli, statuses: readonly WorkflowStatus[]): Command {
  return command
    .addOption(new Option('--status <status>', 'only this status').choices(statuses))
    .option('--since <time>', 'only started since this time or age', parsePointInTime)
    .option('--until <time>', 'only started before this time or age', parsePointInTime)
    .option('--id <id>', 'only this workflow')
    .option('--attribute <name=value>', 'only with this search attribute (repeatable)', nameValueCollector(cli.out));
}

export function addBulkOptions(command: Command, cli: Cli, statuses: readonly WorkflowStatus[]): Command {
  addFilterOptions(command, cli, statuses).option('--dry-run', 'list the workflows and change nothing');
  return rejectRepeatedFilters(command, ['status', 'since', 'until', 'id']);
}

export function filterOf(name: string | undefined, { status, attribute, id, since, until }: FilterFlags): BulkFilter {
  return {
    name,
    status,
    attributes: attribute,
    id,
    createdFromMs: since?.getTime(),
    createdBeforeMs: until?.getTime(),
  };
}

export function scopeOf({ out }: Cli): SelectionScope {
  return { limit: MAX_WORKFLOWS_PER_COMMAND, onProgress: (text) => out.showProgress(text) };
}

export async function runBulkJob<Workflow>(cli: Cli, { dryRun }: BulkFlags, job: BulkJob<Workflow>): Promise<void> {
  const { out } = cli;
  const { workflows, hasMore, skipped, fields, none } = job;
  const count = pluralizeCount(workflows.length, 'workflow');
  printPreview(cli, job);
  if (dryRun === true) {
    cli.printResult({ workflows, hasMore, skipped, ...fields }, () => out.printToStderr(`Selected ${count}.`));
    return;
  }
  if (workflows.length > 0) await cli.confirm(job.question(count));
  const { interruptSignal } = cli;
  const result = await job.perform((done) => {
    out.showProgress(`${done} of ${workflows.length}`);
    interruptSignal.throwIfAborted();
  });
  cli.printResult({ ...result, skipped: [...(skipped ?? []), ...result.skipped], hasMore, ...fields }, () => {
    if (workflows.length > 0 || none === undefined) {
      out.printLine(`${job.past} ${pluralizeCount(result.completed, 'workflow')}.`);
    }
  });
  reportSkipped(cli, result.skipped);
  for (const reason of mergeReasons(result.waiting ?? [])) out.printToStderr(`Waiting: ${reason}`);
  if (hasMore || result.waiting !== undefined) cli.exitCode = EXIT.failed;
}

function printPreview<Workflow>(cli: Cli, job: BulkJob<Workflow>): void {
  const { out } = cli;
  const rows = job.workflows.map((workflow) => job.rowOf(workflow));
  if (rows.length === 0 && job.none !== undefined) out.printToStderr(job.none);
  if (rows.length > 0 && !cli.isJsonOutput) out.printTable(job.header, rows);
  for (const note of job.notes) out.printToStderr(note);
  if (job.hasMore) {
    out.printToStderr(`More than ${MAX_WORKFLOWS_PER_COMMAND} workflows match. Run the command again for the others.`);
  }
  reportSkipped(cli, job.skipped ?? []);
}

function reportSkipped(cli: Cli, skipped: BulkResult['skipped']): void {
  for (const reason of mergeReasons(skipped)) cli.out.printToStderr(`Skipped: ${reason}`);
  if (skipped.length > 0) cli.exitCode = EXIT.failed;
}
