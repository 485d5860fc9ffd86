// The commands, in the order of `--help`. A command's code is loaded only when it is needed.
import type { Command } from 'commander';
import type { Cli } from './cli.js';

export type AddCommand = (program: Command, cli: Cli) => void;

const COMMAND_LOADERS: Readonly<Record<string, () => Promise<AddCommand>>> = {
  init: async () => (await import('./commands/init.js')).addInitCommand,
  dev: async () => (await import('./commands/dev.js')).addDevCommand,
  run: async () => (await import('./commands/run.js')).addRunCommand,
  dashboard: async () => (await import('./commands/dashboard.js')).addDashboardCommand,
  status: async () => (await import('./commands/status.js')).addStatusCommand,
  pause: async () => (await import('./commands/handler-controls.js')).addPauseCommand,
  resume: async () => (await import('./commands/handler-controls.js')).addResumeCommand,
  release: async () => (await import('./commands/handler-controls.js')).addReleaseCommand,
  skip: async () => (await import('./commands/handler-controls.js')).addSkipCommand,
  publish: async () => (await import('./commands/publish.js')).addPublishCommand,
  tail: async () => (await import('./commands/tail.js')).addTailCommand,
  find: async () => (await import('./commands/find.js')).addFindCommand,
  replay: async () => (await import('./commands/replay.js')).addReplayCommand,
  retries: async () => (await import('./commands/retries.js')).addRetriesCommand,
  'erase-outcomes': async () => (await import('./commands/erase-outcomes.js')).addEraseOutcomesCommand,
  explain: async () => (await import('./commands/explain.js')).addExplainCommand,
  doctor: async () => (await import('./commands/doctor.js')).addDoctorCommand,
  rehearse: async () => (await import('./commands/rehearse.js')).addRehearseCommand,
  provision: async () => (await import('./commands/provision.js')).addProvisionCommand,
  migrate: async () => (await import('./commands/migrate.js')).addMigrateCommand,
  'dead-letters': async () => (await import('./commands/dead-letters.js')).addDeadLettersCommand,
  outbox: async () => (await import('./commands/outbox.js')).addOutboxCommand,
  workflows: async () => (await import('./commands/workflows.js')).addWorkflowsCommand,
  schedules: async () => (await import('./commands/schedules.js')).addSchedulesCommand,
};

/** Loads the command that the first argument names. Help and spelling suggestions need all of them. */
export function loadCommands(firstArgument = ''): Promise<readonly AddCommand[]> {
  if (firstArgument === '--version' || firstArgument === '-V') return Promise.resolve([]);
  const loaders = Object.entries(COMMAND_LOADERS);
  const named = loaders.filter(([name]) => name === firstArgument);
  return Promise.all((named.length > 0 ? named : loaders).map(([, load]) => load()));
}
