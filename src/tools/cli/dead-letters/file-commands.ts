// `pulsework dead-letters export | import`.
import { open } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Writable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import { pluralize } from '../../../core/base/pluralize.js';
import { InputError, type ByteSource } from '../../operations/text-lines.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT, exitCodeOf } from '../exit-codes.js';
import { escapeText } from '../../operations/escape-text.js';
import {
  describeMissingIds,
  formatDeadLetterCount,
  openDeadLetters,
  queryFromFlags,
  addFilterOptions,
  type SelectionFlags,
} from './selection.js';

interface ImportFlags {
  readonly subscription?: string;
  readonly dryRun?: boolean;
}

export function addFileCommands(group: Command, cli: Cli): void {
  const command = (usage: string, description: string, example: string): Command =>
    cli.addCommand(group, usage, { description, examples: [`pulsework dead-letters ${example}`] });
  addFilterOptions(command('export [ids...]', 'Write complete letters as NDJSON.', 'export --output letters.ndjson'))
    .option('-o, --output <file>', 'a new file to write (default: standard output)')
    .action((ids: string[], flags: SelectionFlags) => exportDeadLetters(cli, ids, flags));
  command('import <file>', 'Restore exported letters; - reads standard input.', 'import letters.ndjson')
    .option('--subscription <name>', 'the subscription that retains the letters (default: the original one)')
    .option('--dry-run', 'check and count the letters and change nothing')
    .action((file: string, flags: ImportFlags) => importDeadLetters(cli, file, flags));
}

async function exportDeadLetters(cli: Cli, ids: string[], flags: SelectionFlags & { output?: string }): Promise<void> {
  const letters = await openDeadLetters(cli);
  let exported = 0;
  async function* lines(): AsyncGenerator<string> {
    for await (const line of letters.export(queryFromFlags(cli, flags, ids))) {
      exported += 1;
      yield `${escapeText(line.trimEnd())}\n`;
    }
  }
  const requireAllIds = (): void => {
    const missing = describeMissingIds(ids, flags, exported);
    if (missing !== undefined) throw new CliError(missing);
  };
  if (flags.output === undefined) {
    for await (const line of lines()) {
      cli.out.clearProgress();
      cli.host.stdout.write(line);
      await cli.out.waitForDrain();
    }
    requireAllIds();
    return;
  }
  const path = resolve(cli.host.cwd, flags.output);
  // An earlier export may be the only copy of purged letters, and payloads are written decrypted.
  const file = await open(path, 'wx', 0o600).catch((error: unknown) => {
    throw new CliError(`cannot create the export: ${toError(error).message}; choose another --output`, EXIT.usage);
  });
  try {
    await writeAndClose(lines(), file.createWriteStream({ flush: true }));
  } catch (error) {
    cli.out.printToStderr(`${path} is incomplete. Delete it and export again.`);
    throw error;
  }
  cli.printResult({ exported, path }, () =>
    cli.out.printLine(`Exported ${formatDeadLetterCount(exported)} to ${path}`),
  );
  requireAllIds();
}

/** Also writes the lines before an error, because they may be all that can be saved. */
async function writeAndClose(lines: AsyncIterable<string>, output: Writable): Promise<void> {
  try {
    await pipeline(lines, output, { end: false });
  } finally {
    await finished(output.end());
  }
}

async function importDeadLetters(cli: Cli, file: string, { subscription, dryRun = false }: ImportFlags): Promise<void> {
  const input = await openFileOrStdin(cli, file);
  const letters = await openDeadLetters(cli);
  const { imported, existing, failure } = await letters.import({
    input,
    subscription,
    dryRun,
    signal: cli.interruptSignal,
  });
  const skipped = existing === 0 ? '' : ` Skipped ${existing} that ${pluralize(existing, 'is', 'are')} already there.`;
  cli.printResult(
    { imported, existing, dryRun, failure: failure && { line: failure.line, message: failure.error.message } },
    () => cli.out.printLine(`${dryRun ? 'Would import' : 'Imported'} ${formatDeadLetterCount(imported)}.${skipped}`),
  );
  if (failure === undefined && imported + existing === 0) cli.out.printToStderr('warning: the export is empty');
  if (failure === undefined) return;
  if (imported > 0 && !dryRun) {
    cli.out.printToStderr('You can repeat the import. It skips the letters that are already there.');
  }
  const { error, line } = failure;
  if (line === undefined) throw error;
  throw new CliError(`line ${line}: ${error instanceof InputError ? error.problem : error.message}`, exitCodeOf(error));
}

async function openFileOrStdin(cli: Cli, file: string): Promise<ByteSource> {
  if (file === '-') return cli.host.stdin;
  const handle = await open(resolve(cli.host.cwd, file)).catch((error: unknown) => {
    throw new CliError(`cannot read the export: ${toError(error).message}`, EXIT.usage);
  });
  cli.addCleanup(() => handle.close());
  return handle.createReadStream();
}
