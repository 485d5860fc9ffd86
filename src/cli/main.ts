// Assembles the `pulsework` command and turns its result into an exit code.
import { Command, CommanderError } from 'commander';
import { toError } from '../core/base/errors.js';
import { VERSION } from '../core/base/version.js';
import { Cli } from './cli.js';
import { addDashboardCommand } from './commands/dashboard.js';
import { addDeadLettersCommand } from './commands/dead-letters.js';
import { addDevCommand } from './commands/dev.js';
import { addDoctorCommand } from './commands/doctor.js';
import { addExplainCommand } from './commands/explain.js';
import { addInitCommand } from './commands/init.js';
import { addMigrateCommand } from './commands/migrate.js';
import { addProvisionCommand } from './commands/provision.js';
import { addPublishCommand } from './commands/publish.js';
import { addRunCommand } from './commands/run.js';
import { addTailCommand } from './commands/tail.js';
import { addSchedulesCommand } from './commands/schedules.js';
import { addWorkflowsCommand } from './commands/workflows.js';
import { EXIT, EXIT_CODES_HELP, exitCodeOf, type ExitCode } from './exit-codes.js';
import type { Host } from './host.js';

export type AddCommand = (program: Command, cli: Cli) => void;

const COMMANDS: readonly AddCommand[] = [
  addInitCommand,
  addDevCommand,
  addRunCommand,
  addDashboardCommand,
  addPublishCommand,
  addTailCommand,
  addExplainCommand,
  addDoctorCommand,
  addProvisionCommand,
  addMigrateCommand,
  addDeadLettersCommand,
  addWorkflowsCommand,
  addSchedulesCommand,
];

export function createProgram(cli: Cli, commands: readonly AddCommand[] = COMMANDS): Command {
  const program = new Command('pulsework')
    .description('Run and operate Pulsework applications.')
    .version(VERSION)
    .enablePositionalOptions()
    .exitOverride()
    .showHelpAfterError('Add --help for options and examples.')
    .configureOutput({
      writeOut: (text) => cli.out.text(text.trimEnd()),
      writeErr: (text) => cli.out.note(text.trimEnd()),
    })
    .addHelpText('after', `\nExamples:\n  pulsework init my-worker\n  pulsework publish --help\n\n${EXIT_CODES_HELP}`);
  for (const add of commands) add(program, cli);
  return program;
}

export async function main(args: readonly string[], host: Host, commands?: readonly AddCommand[]): Promise<ExitCode> {
  const cli = new Cli(host);
  try {
    await createProgram(cli, commands).parseAsync(args, { from: 'user' });
    return cli.exitCode;
  } catch (thrown) {
    if (thrown instanceof CommanderError) return thrown.exitCode === 0 ? EXIT.ok : EXIT.usage;
    const { message, stack = message } = toError(thrown);
    cli.out.note(`error: ${host.env['PULSEWORK_LOG_LEVEL'] === 'debug' ? stack : message}`);
    return exitCodeOf(thrown);
  } finally {
    await cli.close();
  }
}
