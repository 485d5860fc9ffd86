// `pulsework replay`: runs one handler again on retained messages.
import { randomUUID } from 'node:crypto';
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { formatFlags, formatReplayCommand } from '../../operations/messages/reprocess/command-line.js';
import type { ReplayOptions, ReplayProgress, ReplayResult } from '../../operations/messages/types.js';
import { systemClock } from '../../../system/system-clock.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { collectValues, parsePointInTime, rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openMessages, reportFindings } from '../open-messages.js';
import { createProgressPrinter } from '../progress-printer.js';
import { prepareToRunHandlers } from '../telemetry-flush.js';

interface Flags
  extends Omit<ReplayOptions, 'key' | 'keys' | 'types'>, Partial<Record<'config' | 'namespace' | 'url', string>> {
  readonly key?: readonly string[];
  readonly type?: readonly string[];
  readonly yes?: boolean;
}

const REPEATED_PAYMENTS_WARNING =
  'warning: the next command runs finished work again. If that work charges or ships, it repeats those payments and shipments. Do not run it after a database restore.';

export function addReplayCommand(program: Command, cli: Cli): void {
  const command = cli
    .addCommand(program, 'replay', {
      description: 'Deliver retained messages again to one handler, which runs in this process.',
      examples: [
        'pulsework replay --handler Search.index --since 1h --again',
        'pulsework replay --handler pulsework-workflow-shipping:receipts --since 1h --again --newest',
      ],
      destructive: true,
    })
    .requiredOption('--handler <name>', 'the handler to run')
    .requiredOption('--since <time>', 'only published from this time on: 2h, or 2025-03-01T14:00Z', parsePointInTime)
    .option('--until <time>', 'only published before this time', parsePointInTime)
    .option('--key <key>', 'only this message key (repeatable)', collectValues)
    .option('--type <type>', 'only this event type (repeatable)', collectValues)
    .option(
      '--again',
      'repeat work that "idempotent", "effects" or a trigger has already recorded, including payments; not for a restore',
    )
    .option('--newest', 'for a trigger: only the newest start of each workflow id, if its run has another input')
    .option('--replace', 'with --newest: cancel an unfinished run that has another input, and start after it')
    .option('--replay-id <id>', 'with --again: recorded work runs once for each id (default: a new id)')
    .option('--from <position>', 'continue from the position that an interrupted replay printed')
    .option('--dry-run', 'count the messages and change nothing');
  rejectRepeatedFilters(command, ['handler', 'since', 'until']).action((flags: Flags) => replay(cli, flags));
}

async function replay(cli: Cli, flags: Flags): Promise<void> {
  const { handler, since, until = new Date(systemClock.now()), key: keys, type: types, from } = flags;
  const { again, newest, replace, replayId = randomUUID() } = flags;
  const { out } = cli;
  const messages = await openMessages(cli);
  const signal = cli.interruptSignal;
  const options = { handler, since, until, keys, types, from, again, newest, replace, replayId, signal };
  // A printed command must reach the same application and broker.
  const target = formatFlags({
    config: flags.config,
    namespace: flags.namespace,
    url: flags.url?.replace(/\/\/[^/]*@/, '//'),
  });
  if (flags.dryRun === true || flags.yes !== true) {
    const preview = await messages.replay({
      ...options,
      dryRun: true,
      onProgress: ({ scanned }) => out.showProgress(`Scanned ${scanned}`),
    });
    const action = `replay ${pluralizeCount(preview.selected, 'message')} to ${handler}`;
    signal.throwIfAborted();
    for (const run of preview.replacedRuns ?? []) out.printToStderr(`Would delete the history of ${describeKey(run)}.`);
    if (flags.dryRun === true) {
      report(cli, preview, `Would ${action}.`, target);
      return;
    }
    await cli.confirm(`This will ${action}. Continue?`, [...preview.notes, ...summarizeWorkflows(preview)]);
  }
  if (again === true) out.printToStderr(`Running: ${formatReplayCommand(options)}${target}`);
  await prepareToRunHandlers(cli);
  const showProgress = createProgressPrinter(cli);
  const onProgress = (progress: ReplayProgress): void => {
    if (progress.replacing !== undefined) {
      out.printToStderr(`Deleting the history of ${describeKey(progress.replacing)}.`);
    } else if (progress.position === undefined) showProgress(summarize(progress));
    else {
      out.printToStderr(
        `If this replay stops here, continue with: ${formatReplayCommand({ ...options, from: progress.position })}${target}`,
      );
    }
  };
  const result = await messages.replay({ ...options, onProgress });
  report(cli, result, summarize(result), target);
}

function report(cli: Cli, result: ReplayResult, summary: string, target: string): void {
  const nextCommands = result.nextCommands?.map((command) => command + target) ?? [];
  cli.printResult({ ...result, nextCommands }, () => {
    for (const line of [summary, ...summarizeWorkflows(result)]) cli.out.printLine(line);
  });
  reportFindings(cli, result);
  // Scripts append flags to the command, so nothing else may be on its line.
  if (result.nextRepeatsWork) cli.out.printToStderr(REPEATED_PAYMENTS_WARNING);
  for (const command of nextCommands) cli.out.printToStderr(`Next: ${command}`);
}

function summarizeWorkflows({ workflows }: ReplayResult): string[] {
  if (workflows === undefined) return [];
  const counts = [
    `${pluralizeCount(workflows.runsStarted, 'run')} started`,
    `${pluralizeCount(workflows.runsReplaced, 'run')} replaced`,
    `${pluralizeCount(workflows.startsIgnored, 'start')} ignored`,
    `${pluralizeCount(workflows.signalsNeeded, 'signal')} needed`,
  ];
  return [`Workflows: ${counts.join(', ')}.`];
}

function summarize({ completed, selected, suppressed, failed, skipped }: ReplayProgress): string {
  return `Replayed ${completed} of ${selected}: ${suppressed} suppressed, ${failed} failed, ${skipped} skipped.`;
}
