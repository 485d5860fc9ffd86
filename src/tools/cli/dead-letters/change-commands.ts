// `pulsework dead-letters redrive | purge`.
import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { InvalidArgumentError, Option, type Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import { REDRIVE_ROUTES } from '../../operations/dead-letters/query.js';
import type { DeadLetterResult, PurgeOptions, RedriveRoute } from '../../operations/dead-letters/types.js';
import { readAllText, parseJsonInput } from '../../operations/json-input.js';
import { limitHeapGrowth } from '../../../system/heap-growth.js';
import { createProgressPrinter } from '../progress-printer.js';
import { parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { prepareToRunHandlers } from '../telemetry-flush.js';
import {
  describeMissingIds,
  formatDeadLetterCount,
  filtersFromFlags,
  openDeadLetters,
  queryFromFlags,
  addFilterOptions,
  type SelectionFlags,
} from './selection.js';

interface ChangeFlags extends SelectionFlags {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly all?: boolean;
}

interface RedriveFlags extends ChangeFlags {
  readonly via?: RedriveRoute;
  readonly allowReordering?: boolean;
  readonly rate?: number;
  readonly attempts?: number;
  readonly payload?: string;
  readonly payloadFile?: string;
}

interface DeadLetterOperation {
  readonly verb: string;
  readonly pastTenseVerb: string;
  /** Shows the progress of the real run. */
  readonly showProgress: (text: string) => void;
  readonly run: (options: PurgeOptions) => Promise<DeadLetterResult>;
}

const ROUTE_DESCRIPTIONS: Readonly<Record<RedriveRoute, string>> = {
  handler: 'by running the handler in this process',
  'retry-topic': 'through the retry topic',
  source: 'to EVERY subscription of the source topic',
};

export function addChangeCommands(group: Command, cli: Cli): void {
  const command = (name: string, description: string, uses: readonly string[]): Command => {
    const examples = uses.map((text) => `pulsework dead-letters ${name} ${text}`);
    const added = cli.addCommand(group, `${name} [ids...]`, { description, examples, destructive: true });
    return addFilterOptions(added)
      .option('--all', 'select every letter')
      .option('--dry-run', 'count the letters and change nothing');
  };
  const routeHelp = '"source" reaches every subscription (default: the retry topic if there is one, else the handler)';
  command('redrive', 'Deliver letters again to the subscription that failed.', [
    '--handler Billing.charge --dry-run',
    '--cause redeliveries-exhausted --rate 50 --yes',
    '12:7:-1 --payload-file corrected.json',
  ])
    .addOption(new Option('--via <route>', routeHelp).choices(REDRIVE_ROUTES))
    .option('--allow-reordering', 'also redrive to an ordered handler, although later messages may have run')
    .option('--rate <number>', 'letters per second', parsePositiveNumber)
    .option('--attempts <count>', 'attempts per letter in this process (default: maxDeliveries)', parsePositiveInteger)
    .option('--payload <json>', 'replace the payload of a single letter')
    .addOption(new Option('--payload-file <file>', 'read that payload from a JSON file').conflicts('payload'))
    .action(async (ids: string[], flags: RedriveFlags) => {
      const payload = await readReplacementPayload(cli, flags);
      const { via, allowReordering } = flags;
      const own = { via, allowReordering, ratePerSecond: flags.rate, maxDeliveries: flags.attempts, payload };
      const letters = await openDeadLetters(cli);
      const run: DeadLetterOperation['run'] = async (options) => {
        if (options.dryRun !== true) await prepareToRunHandlers(cli);
        return letters.redrive({ ...options, ...own });
      };
      await runOperation(
        cli,
        { verb: 'redrive', pastTenseVerb: 'Redrove', run, showProgress: createProgressPrinter(cli) },
        await letters.resolveIds(ids, queryFromFlags(cli, flags)),
        flags,
      );
    });
  command('purge', 'Delete letters permanently. Needs ids, a filter or --all.', [
    '--until 30d',
    '12:7:-1 --yes',
    '--all',
  ]).action(async (ids: string[], flags: ChangeFlags) => {
    const selectsNothing = Object.keys(filtersFromFlags(flags, ids)).length === 0 && flags.topic === undefined;
    if (selectsNothing && flags.all !== true) {
      throw new CliError(
        'nothing is selected; pass ids or a filter, or --all for the letters of all handlers',
        EXIT.usage,
      );
    }
    const letters = await openDeadLetters(cli);
    const run: DeadLetterOperation['run'] = (options) => letters.purge({ ...options, all: flags.all });
    const showProgress = (text: string): void => cli.out.showProgress(text);
    const letterIds = await letters.resolveIds(ids, queryFromFlags(cli, flags));
    await runOperation(
      cli,
      { verb: 'permanently delete', pastTenseVerb: 'Purged', run, showProgress },
      letterIds,
      flags,
    );
  });
}

async function runOperation(cli: Cli, steps: DeadLetterOperation, ids: string[], flags: ChangeFlags): Promise<void> {
  const { verb, pastTenseVerb, run, showProgress } = steps;
  if (flags.all === true && Object.keys(filtersFromFlags(flags, ids)).length > 0) {
    throw new CliError('--all selects every letter; remove it, or remove the ids and filters', EXIT.usage);
  }
  // Letters that wait for the broker outlive the young generation, so only a full collection frees them.
  limitHeapGrowth();
  const query = queryFromFlags(cli, flags, ids);
  const preview = flags.dryRun === true || flags.yes !== true ? await run({ ...query, dryRun: true }) : undefined;
  if (preview !== undefined) {
    cli.interruptSignal.throwIfAborted();
    const action = `${verb} ${formatDeadLetterCount(preview.selected)}${formatRedriveRoutes(preview)}`;
    if (!cli.isJsonOutput || flags.dryRun !== true) printReasons(cli, preview);
    if (flags.dryRun === true || preview.selected === 0) {
      reportOperationResult(cli, preview, `Would ${action}.`, ids, flags);
      return;
    }
    await cli.confirm(`This will ${action}. Continue?`);
  }
  let done = 0;
  const result = await run({
    ...query,
    snapshot: preview?.snapshot,
    onProgress: ({ completed, selected, failed, scanned, total }) => {
      done = completed;
      showProgress(`${pastTenseVerb} ${completed} of ${selected}, ${failed} failed; scanned ${scanned} of ${total}`);
    },
  }).catch((error: unknown) => {
    if (done > 0) {
      cli.out.printToStderr(
        `${pastTenseVerb} ${formatDeadLetterCount(done)} before the error. Run the command again to continue.`,
      );
    }
    throw error;
  });
  reportOperationResult(cli, result, `${pastTenseVerb} ${formatDeadLetterCount(result.completed)}.`, ids, flags);
}

function printReasons({ out }: Cli, { reasons = [], selected }: DeadLetterResult): void {
  const others = reasons.reduce((rest, { count }) => rest - count, selected);
  const print = (count: number, text: string): void =>
    out.printToStderr(`  ${String(count).padStart(String(selected).length)}  ${text.replaceAll('\n', ' ')}`);
  if (selected > 0) out.printToStderr('The selected letters failed for these reasons:');
  for (const { reason, count, isExample } of reasons) {
    print(count, `${reason || '(no reason recorded)'}${isExample ? ' (and similar)' : ''}`);
  }
  if (others > 0) print(others, '(other reasons; "dead-letters groups" lists them)');
}

function reportOperationResult(
  cli: Cli,
  result: DeadLetterResult,
  summary: string,
  ids: string[],
  flags: ChangeFlags,
): void {
  const { selected, failed, skipped, problems, interrupted } = result;
  const missing = describeMissingIds(ids, flags, selected + skipped);
  cli.printResult({ ...result, snapshot: undefined }, () => cli.out.printLine(summary));
  if (failed > 0) {
    cli.out.printToStderr(`${formatDeadLetterCount(failed)} failed again. "dead-letters list" shows the new failures.`);
  }
  if (skipped > 0) cli.out.printToStderr(`Skipped ${formatDeadLetterCount(skipped)}:`);
  for (const { id, reason } of problems) cli.out.printToStderr(`  ${reason} (first: ${id})`);
  if (interrupted) throw new CliError('interrupted; run the command again to continue', EXIT.interrupted);
  if (missing !== undefined) throw new CliError(missing);
  if (failed + skipped > 0) cli.exitCode = EXIT.failed;
}

function formatRedriveRoutes({ routes }: DeadLetterResult): string {
  const used = REDRIVE_ROUTES.filter((route) => routes[route] !== undefined);
  return used
    .map((route) => ` ${ROUTE_DESCRIPTIONS[route]}${used.length > 1 ? ` (${routes[route]})` : ''}`)
    .join(' and');
}

async function readReplacementPayload(cli: Cli, { payload, payloadFile }: RedriveFlags): Promise<unknown> {
  try {
    const text =
      payloadFile === undefined ? payload : await readAllText(createReadStream(resolve(cli.host.cwd, payloadFile)));
    return text === undefined ? undefined : parseJsonInput(text);
  } catch (error) {
    throw new CliError(`cannot read the new payload as JSON: ${toError(error).message}`, EXIT.usage);
  }
}

function parsePositiveNumber(text: string): number {
  if (!/^\d+(\.\d+)?$/.test(text) || Number(text) === 0) throw new InvalidArgumentError('Use a number above 0.');
  return Number(text);
}
