// `pulsework workflows pause | resume`.
import type { Command } from 'commander';
import { pluralizeCount } from '../../core/base/pluralize.js';
import { checkActionApplies, performAction, requireWorkflowRecord } from '../../operations/workflows/actions.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { Cli } from '../cli.js';
import { openWorkflowOperations } from './client.js';

export function addPauseCommands(group: Command, cli: Cli): void {
  for (const kind of ['pause', 'resume'] as const) {
    cli
      .addCommand(group, `${kind} <name> [id]`, {
        description: `${kind === 'pause' ? 'Pause' : 'Resume'} one workflow; without an id, ${kind} the whole type without asking.`,
        examples: [`pulsework workflows ${kind} checkout order-1`],
      })
      .option('--dry-run', 'check the target and change nothing')
      .action(async (name: string, id: string | undefined, { dryRun = false }: { readonly dryRun?: boolean }) => {
        const operations = await openWorkflowOperations(cli);
        const client = operations.clientFor(name);
        if (!dryRun) {
          await (id === undefined ? client[`${kind}Type`](name) : performAction(client, { name, id }, { kind }));
        } else if (id !== undefined) {
          checkActionApplies(await requireWorkflowRecord(client.handle(name, id)), { name, id }, { kind });
        }
        const subject = id === undefined ? `the type ${name}` : `${name} ${id}`;
        cli.printResult({ name, id, action: kind, dryRun }, () =>
          cli.out.printLine(
            dryRun
              ? `Would ${kind} ${subject}.`
              : `Stored the ${kind} of ${subject}. Workers apply it within one scan interval.`,
          ),
        );
        if (kind === 'pause') return;
        const notes = await (id === undefined ? stuckWorkflowNotes : pausedTypeNotes)(operations, name);
        for (const note of notes) cli.out.printToStderr(note);
      });
  }
}

/** A request is stored during a pause, but has no effect yet. */
export async function pausedTypeNotes(operations: WorkflowOperations, name: string): Promise<string[]> {
  if (!(await operations.isTypePaused(name))) return [];
  return [`The type ${name} is paused, so nothing runs until "pulsework workflows resume ${name}".`];
}

async function stuckWorkflowNotes(operations: WorkflowOperations, name: string): Promise<string[]> {
  const stuck = (await operations.countUnfinished([name])).filter(({ status }) => status === 'stuck');
  const total = stuck.reduce((sum, { count }) => sum + count, 0);
  if (total === 0) return [];
  return [
    `${pluralizeCount(total, 'workflow stays', 'workflows stay')} stuck. Use "pulsework workflows retry-all ${name} --status stuck".`,
  ];
}
