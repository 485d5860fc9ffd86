// The commands, in the groups and the order of `--help`. A command's code is loaded only when it is needed.
import type { Command } from 'commander';
import type { Cli } from './cli.js';

export type AddCommand = (program: Command, cli: Cli) => void;

const LOADERS_BY_HELP_GROUP: Readonly<Record<string, Readonly<Record<string, () => Promise<AddCommand>>>>> = {
  Develop: {
    init: async () => (await import('./commands/init.js')).addInitCommand,
    dev: async () => (await import('./commands/dev.js')).addDevCommand,
    publish: async () => (await import('./commands/publish.js')).addPublishCommand,
    tail: async () => (await import('./commands/tail.js')).addTailCommand,
  },
  Deploy: {
    run: async () => (await import('./commands/run.js')).addRunCommand,
    doctor: async () => (await import('./commands/doctor.js')).addDoctorCommand,
    rehearse: async () => (await import('./commands/rehearse.js')).addRehearseCommand,
    provision: async () => (await import('./commands/provision.js')).addProvisionCommand,
    migrate: async () => (await import('./commands/migrate.js')).addMigrateCommand,
  },
  Inspect: {
    status: async () => (await import('./commands/status.js')).addStatusCommand,
    dashboard: async () => (await import('./commands/dashboard.js')).addDashboardCommand,
    find: async () => (await import('./commands/find.js')).addFindCommand,
  },
  Repair: {
    pause: async () => (await import('./commands/handler-controls.js')).addPauseCommand,
    resume: async () => (await import('./commands/handler-controls.js')).addResumeCommand,
    release: async () => (await import('./commands/handler-controls.js')).addReleaseCommand,
    skip: async () => (await import('./commands/handler-controls.js')).addSkipCommand,
    replay: async () => (await import('./commands/replay.js')).addReplayCommand,
    'dead-letters': async () => (await import('./commands/dead-letters.js')).addDeadLettersCommand,
    workflows: async () => (await import('./commands/workflows.js')).addWorkflowsCommand,
  },
  More: {
    explain: async () => (await import('./commands/explain.js')).addExplainCommand,
    schedules: async () => (await import('./commands/schedules.js')).addSchedulesCommand,
    retries: async () => (await import('./commands/retries.js')).addRetriesCommand,
    outbox: async () => (await import('./commands/outbox.js')).addOutboxCommand,
    'erase-outcomes': async () => (await import('./commands/erase-outcomes.js')).addEraseOutcomesCommand,
  },
};

/** The help of a command lists these last. */
const RARE_SUBCOMMANDS: Readonly<Record<string, readonly string[]>> = {
  'dead-letters': ['export', 'import'],
  workflows: ['export', 'stream', 'resolve', 'run-retries', 'fork-all', 'delete', 'delete-all', 'purge'],
};

/** Loads the command that the first argument names. Help and spelling suggestions need all of them. */
export function loadCommands(firstArgument = ''): Promise<readonly AddCommand[]> {
  if (firstArgument === '--version' || firstArgument === '-V') return Promise.resolve([]);
  const all = Object.entries(LOADERS_BY_HELP_GROUP).flatMap(([heading, loaders]) =>
    Object.entries(loaders).map(([name, load]) => ({ heading, name, load })),
  );
  const named = all.filter(({ name }) => name === firstArgument);
  return Promise.all(
    (named.length > 0 ? named : all).map(async ({ heading, name, load }) => inHelpGroup(heading, name, await load())),
  );
}

function inHelpGroup(heading: string, name: string, add: AddCommand): AddCommand {
  return (program, cli) => {
    add(program.commandsGroup(`${heading}:`), cli);
    for (const subcommand of program.commands.at(-1)?.commands ?? []) {
      if (RARE_SUBCOMMANDS[name]?.includes(subcommand.name())) subcommand.helpGroup('More:');
    }
  };
}
