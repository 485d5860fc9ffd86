// Assembles the `pulsework` command and turns its result into an exit code.
import { Command, CommanderError } from 'commander';
import { toError } from '../../core/base/errors.js';
import { VERSION } from '../../core/base/version.js';
import { Cli } from './cli.js';
import { loadCommands, type AddCommand } from './command-loaders.js';
import { EXIT, EXIT_CODES_HELP, exitCodeOf, type ExitCode } from './exit-codes.js';
import type { ProcessHost } from './host.js';

export function createProgram(cli: Cli, commands: readonly AddCommand[]): Command {
  const program = new Command('pulsework')
    .description('Run and operate Pulsework applications.')
    .version(VERSION)
    .enablePositionalOptions()
    .exitOverride()
    .showHelpAfterError('Add --help for options and examples.')
    .configureOutput({
      writeOut: (text) => cli.out.printMultiline(text.trimEnd()),
      writeErr: (text) => cli.out.printMultilineToStderr(text.trimEnd()),
    })
    .addHelpText('after', `\nExamples:\n  pulsework init my-worker\n  pulsework publish --help\n\n${EXIT_CODES_HELP}`);
  for (const add of commands) add(program, cli);
  for (const group of [program, ...program.commands.filter((command) => command.commands.length > 0)]) {
    group.helpCommand('help [command]', 'Show the help of a command.');
  }
  return program;
}

export async function main(
  args: readonly string[],
  host: ProcessHost,
  commands?: readonly AddCommand[],
): Promise<ExitCode> {
  const cli = new Cli(host);
  try {
    await createProgram(cli, commands ?? (await loadCommands(args[0]))).parseAsync(args, { from: 'user' });
    return cli.exitCode;
  } catch (thrown) {
    if (thrown instanceof CommanderError) return thrown.exitCode === 0 ? EXIT.ok : EXIT.usage;
    const { message, stack = message } = toError(thrown);
    cli.out.printMultilineToStderr(`error: ${host.env['PULSEWORK_LOG_LEVEL'] === 'debug' ? stack : message}`);
    return exitCodeOf(thrown);
  } finally {
    await cli.close();
  }
}
