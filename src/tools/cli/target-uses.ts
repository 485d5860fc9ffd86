// Says which commands change something, and which stores each command uses.
import type { Command } from 'commander';

export interface TargetUse {
  readonly changes: boolean;
  /** `all` includes the stores of the handlers. */
  readonly stores: 'none' | 'workflows' | 'outbox' | 'all';
}

const CHANGES_BROKER: TargetUse = { changes: true, stores: 'none' };
const CHANGES_ANY_STORE: TargetUse = { changes: true, stores: 'all' };
const READS_ANY_STORE: TargetUse = { changes: false, stores: 'all' };
const CHANGES_WORKFLOWS: TargetUse = { changes: true, stores: 'workflows' };
const READS_WORKFLOWS: TargetUse = { changes: false, stores: 'workflows' };

/** A subcommand without an entry has that of its group. `run` and `dev` log their own connections. */
const USE_BY_COMMAND: Readonly<Record<string, TargetUse>> = {
  publish: CHANGES_BROKER,
  provision: CHANGES_BROKER,
  pause: CHANGES_BROKER,
  resume: CHANGES_BROKER,
  release: CHANGES_BROKER,
  skip: CHANGES_BROKER,
  'retries run': CHANGES_BROKER,
  'dead-letters import': CHANGES_BROKER,
  'dead-letters purge': CHANGES_BROKER,
  'dead-letters redrive': CHANGES_ANY_STORE,
  replay: CHANGES_ANY_STORE,
  'erase-outcomes': CHANGES_ANY_STORE,
  migrate: CHANGES_ANY_STORE,
  dashboard: READS_ANY_STORE,
  rehearse: READS_ANY_STORE,
  outbox: { changes: true, stores: 'outbox' },
  'outbox list': { changes: false, stores: 'outbox' },
  schedules: CHANGES_WORKFLOWS,
  'schedules list': READS_WORKFLOWS,
  'schedules show': READS_WORKFLOWS,
  workflows: CHANGES_WORKFLOWS,
  'workflows list': READS_WORKFLOWS,
  'workflows show': READS_WORKFLOWS,
  'workflows export': READS_WORKFLOWS,
  'workflows stream': READS_WORKFLOWS,
};

/** Returns undefined for a command that has nothing to say about its target. */
export function targetUseOf(command: Command): TargetUse | undefined {
  const { parent } = command;
  if (!parent?.parent) return USE_BY_COMMAND[command.name()];
  return USE_BY_COMMAND[`${parent.name()} ${command.name()}`] ?? USE_BY_COMMAND[parent.name()];
}
