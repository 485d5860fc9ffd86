// `pulsework retries list | run`: the messages that wait for another attempt.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import type { RetriesOptions } from '../../operations/messages/types.js';
import { parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openMessages, reportFindings } from '../open-messages.js';

export function addRetriesCommand(program: Command, cli: Cli): void {
  const group = program.command('retries').description('List waiting retries, or run them now.');
  cli
    .addCommand(group, 'list [handler] [id]', {
      description: 'Count and list the messages that wait for a retry.',
      examples: ['pulsework retries list Billing.charge'],
    })
    .option('--limit <count>', 'list at most this many (default: 50)', parsePositiveInteger)
    .action((handler: string | undefined, id: string | undefined, { limit }: RetriesOptions) =>
      list(cli, { handler, id, limit }),
    );
  cli
    .addCommand(group, 'run <handler> [id]', {
      description: 'Run waiting retries now.',
      examples: ['pulsework retries run Billing.charge'],
      destructive: true,
    })
    .option('--dry-run', 'list the retries and change nothing')
    .action(async (handler: string, id: string | undefined, { dryRun }: { readonly dryRun?: boolean }) => {
      if (dryRun === true) return list(cli, { handler, id });
      await cli.confirm(`Run the waiting retries of ${id ?? handler} now? Each failure counts as an attempt.`);
      const result = await (await openMessages(cli)).retryNow({ handler, id, ...progressOptions(cli) });
      cli.printResult(result, () =>
        cli.out.printLine(`${pluralizeCount(result.total, 'retry is', 'retries are')} due now.`),
      );
      reportFindings(cli, result);
    });
}

function progressOptions(cli: Cli): RetriesOptions {
  return { signal: cli.interruptSignal, onProgress: (count) => cli.out.showProgress(`${count} retries`) };
}

async function list(cli: Cli, options: RetriesOptions): Promise<void> {
  const result = await (await openMessages(cli)).retries({ ...options, ...progressOptions(cli) });
  cli.printResult(result, () => {
    const rows = result.retries.map(({ handler, id, waitsIn, failures, dueMs }) => [
      handler,
      id,
      waitsIn,
      failures,
      dueMs === 0 ? 'now' : new Date(dueMs).toISOString(),
    ]);
    if (rows.length > 0) cli.out.printTable(['HANDLER', 'MESSAGE', 'WAITS IN', 'FAILURES', 'DUE'], rows);
    cli.out.printLine(`${pluralizeCount(result.total, 'retry is', 'retries are')} waiting.`);
  });
  reportFindings(cli, result);
}
