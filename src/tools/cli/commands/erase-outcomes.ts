// `pulsework erase-outcomes`: removes the payloads from idempotency records.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import type { EraseOutcomesOptions } from '../../operations/messages/types.js';
import { rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openMessages, reportFindings } from '../open-messages.js';

export function addEraseOutcomesCommand(program: Command, cli: Cli): void {
  const command = cli
    .addCommand(program, 'erase-outcomes <keys...>', {
      description: 'Remove the payloads from the records of these idempotency keys. Duplicates stay suppressed.',
      examples: ['pulsework erase-outcomes --handler Billing.charge order-7 order-9'],
      destructive: true,
    })
    .requiredOption('--handler <name>', 'the handler with "idempotent" or "effects"')
    .option('--dry-run', 'count the records and change nothing');
  rejectRepeatedFilters(command, ['handler']).action(
    (keys: string[], { handler, dryRun }: Omit<EraseOutcomesOptions, 'keys'>) => erase(cli, { handler, keys, dryRun }),
  );
}

async function erase(cli: Cli, options: EraseOutcomesOptions): Promise<void> {
  const { handler, keys, dryRun = false } = options;
  const messages = await openMessages(cli);
  if (!dryRun) {
    await cli.confirm(
      `Erase the outcomes of ${pluralizeCount(keys.length, 'key')} of ${handler}? An output that is not published yet will be lost.`,
    );
  }
  const result = await messages.eraseOutcomes(options);
  cli.printResult(result, () =>
    cli.out.printLine(
      `${dryRun ? 'Would erase' : 'Erased'} the payloads of ${pluralizeCount(result.erased, 'record')}.`,
    ),
  );
  reportFindings(cli, result);
}
