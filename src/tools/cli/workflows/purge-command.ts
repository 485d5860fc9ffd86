// `pulsework workflows purge`: deletes workflows that no worker can finish.
import type { Command } from 'commander';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import type { Cli } from '../cli.js';
import { openStoreOnlyWorkflowClient } from './client.js';

export function addPurgeCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'purge <name> [id]', {
      description: 'Delete everything of a removed workflow type, or one workflow in any state.',
      examples: ['pulsework workflows purge old-checkout'],
      destructive: true,
      connectsToBroker: false,
    })
    .action(async (name: string, id: string | undefined) => {
      const client = await openStoreOnlyWorkflowClient(cli);
      await cli.confirm(
        id === undefined
          ? `Delete all workflows and schedules of ${JSON.stringify(name)}, even if another service still runs them?`
          : `Delete workflow ${describeKey({ name, id })}, even if it is unfinished?`,
      );
      const purged = await client.purge(name, id);
      cli.printResult({ name, id, purged }, () => cli.out.printLine(`Workflows deleted: ${purged}.`));
    });
}
