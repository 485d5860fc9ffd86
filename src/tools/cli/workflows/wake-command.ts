// `pulsework workflows wake`.
import type { Command } from 'commander';
import { performAction, type WorkflowAction } from '../../operations/workflows/actions.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { parseFutureTime } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';

interface Flags {
  readonly start?: boolean;
  readonly until?: Date;
  readonly eventId?: string;
}

export function addWakeCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'wake <name> <id> [sleep]', {
      description: 'End or move a sleep or a delayed start.',
      examples: [
        'pulsework workflows wake trial ann trial-period',
        'pulsework workflows wake trial ann --start --until 2h',
      ],
    })
    .option('--start', 'in place of a sleep: the delayed start')
    .option('--until <time>', 'move it to this time, or to this duration from now', parseFutureTime)
    .option('--event-id <id>', 'identify this wake, which a later sleep of a woken name needs')
    .action((name: string, id: string, sleep: string | undefined, flags: Flags) =>
      wake(cli, { name, id }, sleep, flags),
    );
}

async function wake(cli: Cli, key: WorkflowKey, sleepName: string | undefined, flags: Flags): Promise<void> {
  const { start = false, until, eventId } = flags;
  if (start === (sleepName !== undefined)) throw new CliError('pass either a sleep or --start', EXIT.usage);
  const operations = await openWorkflowOperations(cli);
  const action: WorkflowAction = { kind: 'wake', sleep: sleepName ?? { start: true }, until, eventId };
  const { outcome } = await performAction(operations.clientFor(key.name), key, action);
  cli.printResult({ ...key, action: outcome }, () => cli.out.printLine(`Workflow ${describeKey(key)}: ${outcome}.`));
  for (const note of await pausedTypeNotes(operations, key.name)) cli.out.printToStderr(note);
}
