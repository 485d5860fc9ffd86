// `pulsework workflows pause | resume`.
import type { Command } from 'commander';
import { checkActionApplies, performAction, requireWorkflowRecord } from '../operations/workflows/actions.js';
import type { Cli } from './cli.js';
import { openWorkflowOperations } from './workflow-client.js';

export function addPauseCommands(group: Command, cli: Cli): void {
  for (const kind of ['pause', 'resume'] as const)
    cli
      .addCommand(group, `${kind} <name> [id]`, {
        description: `${kind} one workflow, or the whole type`,
        examples: [`pulsework workflows ${kind} checkout order-1`],
      })
      .option('--dry-run', 'check the target and change nothing')
      .action(async (name: string, id: string | undefined, { dryRun = false }: { readonly dryRun?: boolean }) => {
        const client = (await openWorkflowOperations(cli)).clientFor(name);
        if (!dryRun)
          await (id === undefined ? client[`${kind}Type`](name) : performAction(client, { name, id }, { kind }));
        else if (id !== undefined)
          checkActionApplies(await requireWorkflowRecord(client.handle(name, id)), { name, id }, { kind });
        const subject = id === undefined ? `the type ${name}` : `${name} ${id}`;
        cli.printResult({ name, id, action: kind, dryRun }, () =>
          cli.out.printLine(
            dryRun
              ? `Would ${kind} ${subject}.`
              : `Stored the ${kind} of ${subject}. Workers apply it within one scan interval.`,
          ),
        );
      });
}
