// `pulsework replay`: runs one handler again on retained messages.
import { randomUUID } from 'node:crypto';
import type { Command } from 'commander';
import type { ReplayOptions, ReplayProgress } from '../../operations/messages/types.js';
import { pluralizeCount } from '../../operations/monitor/handler-status.js';
import { systemClock } from '../../system/system-clock.js';
import { parsePointInTime, rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openMessages, reportFindings } from '../open-messages.js';
import { createProgressPrinter } from '../progress-printer.js';

export function addReplayCommand(program: Command, cli: Cli): void {
  const command = cli
    .addCommand(program, 'replay', {
      description: 'Deliver retained messages again to one handler, which runs in this process.',
      examples: ['pulsework replay --handler Search.index --since 1h --again'],
      destructive: true,
    })
    .requiredOption('--handler <name>', 'the handler to run')
    .requiredOption('--since <time>', 'only published from this time on: 2h, or 2025-03-01T14:00Z', parsePointInTime)
    .option('--until <time>', 'only published before this time', parsePointInTime)
    .option('--key <key>', 'only this message key')
    .option('--again', 'repeat work that "idempotent", "effects" or a trigger has already recorded')
    .option('--replay-id <id>', 'continue an interrupted replay with --again')
    .option('--dry-run', 'count the messages and change nothing');
  rejectRepeatedFilters(command, ['handler', 'since', 'until', 'key']).action((flags: ReplayOptions) =>
    replay(cli, flags),
  );
}

async function replay(cli: Cli, flags: ReplayOptions & { readonly yes?: boolean }): Promise<void> {
  const { handler, since, until = new Date(systemClock.now()), key, again, replayId = randomUUID() } = flags;
  const { out } = cli;
  const messages = await openMessages(cli);
  const options = { handler, since, until, key, again, replayId, signal: cli.interruptSignal };
  if (flags.dryRun === true || flags.yes !== true) {
    const preview = await messages.replay({
      ...options,
      dryRun: true,
      onProgress: ({ scanned }) => out.showProgress(`Scanned ${scanned}`),
    });
    const action = `replay ${pluralizeCount(preview.selected, 'message')} to ${handler}`;
    cli.interruptSignal.throwIfAborted();
    if (flags.dryRun === true) {
      cli.printResult(preview, () => out.printLine(`Would ${action}.`));
      reportFindings(cli, preview);
      return;
    }
    await cli.confirm([...preview.notes, `This will ${action}. Continue?`].join('\n'));
  }
  if (again === true)
    out.printToStderr(
      `If this replay stops early, continue it with --since ${since.toISOString()} --until ${until.toISOString()} --replay-id ${replayId}`,
    );
  await cli.runLifecycleHooks();
  const showProgress = createProgressPrinter(cli);
  const result = await messages.replay({ ...options, onProgress: (progress) => showProgress(summarize(progress)) });
  cli.printResult(result, () => out.printLine(summarize(result)));
  reportFindings(cli, result);
}

function summarize({ completed, selected, suppressed, failed, skipped }: ReplayProgress): string {
  return `Replayed ${completed} of ${selected}: ${suppressed} suppressed, ${failed} failed, ${skipped} skipped.`;
}
