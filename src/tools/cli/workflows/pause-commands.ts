// `pulsework workflows pause | unpause | resume`.
import type { Command } from 'commander';
import { formatCommand } from '../../../core/base/command-line.js';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { checkActionApplies, performAction, requireWorkflowRecord } from '../../operations/workflows/actions.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { openWorkflowOperations } from './client.js';

const DESCRIPTION_BY_KIND = {
  pause: 'Pause one workflow; without an id, pause the whole type without asking.',
  unpause: 'End the pause of one workflow; without an id, end that of the type without asking.',
  resume: 'Let the blocked or stuck workflow with this id try the deployed code. Never ends a pause.',
} as const;

interface PauseRequest {
  readonly kind: keyof typeof DESCRIPTION_BY_KIND;
  readonly name: string;
  /** Undefined for the whole type. */
  readonly id: string | undefined;
  readonly dryRun: boolean;
}

export function addPauseCommands(group: Command, cli: Cli): void {
  for (const kind of ['pause', 'unpause', 'resume'] as const) {
    cli
      .addCommand(group, `${kind} <name> [id]`, {
        description: DESCRIPTION_BY_KIND[kind],
        examples: [`pulsework workflows ${kind} checkout order-1`],
      })
      .option('--dry-run', 'check the target and change nothing')
      .action((name: string, id: string | undefined, { dryRun = false }: { readonly dryRun?: boolean }) =>
        runRequest(cli, { kind, name, id, dryRun }),
      );
  }
}

async function runRequest(cli: Cli, request: PauseRequest): Promise<void> {
  const { kind, name, id, dryRun } = request;
  if (kind === 'resume' && id === undefined) {
    const unpause = formatCommand('workflows unpause', [name]);
    throw new CliError(
      `pass the id of a stuck or blocked workflow; to end the pause of the type, run "${unpause}"`,
      EXIT.usage,
    );
  }
  const operations = await openWorkflowOperations(cli);
  if (dryRun) await checkTarget(operations, request);
  else await storeRequest(operations, request);
  cli.printResult({ name, id, action: kind, dryRun }, () => cli.out.printLine(describeResult(request)));
  if (kind === 'pause') return;
  const notes = id === undefined ? await stuckWorkflowNotes(operations, name) : await pausedTypeNotes(operations, name);
  for (const note of notes) cli.out.printToStderr(note);
}

async function checkTarget(operations: WorkflowOperations, { kind, name, id }: PauseRequest): Promise<void> {
  const client = operations.clientFor(name);
  if (id === undefined) return;
  const record = await requireWorkflowRecord(client.handle(name, id));
  checkActionApplies(record, { name, id }, { kind });
  if (kind === 'resume') await client.checkResume(record);
}

async function storeRequest(operations: WorkflowOperations, { kind, name, id }: PauseRequest): Promise<void> {
  const client = operations.clientFor(name);
  if (id !== undefined) await performAction(client, { name, id }, { kind });
  else if (kind === 'pause') await client.pauseType(name);
  else await client.resumeType(name);
}

function describeResult({ kind, name, id, dryRun }: PauseRequest): string {
  const subject = id === undefined ? `the type ${name}` : `${name} ${id}`;
  if (dryRun) return `Would ${kind} ${subject}.`;
  return `Stored the ${kind} of ${subject}. Workers apply it within one scan interval.`;
}

/** A request is stored during a pause, but has no effect yet. */
export async function pausedTypeNotes(operations: WorkflowOperations, name: string): Promise<string[]> {
  if (!(await operations.isTypePaused(name))) return [];
  return [`The type ${name} is paused, so nothing runs until "${formatCommand('workflows unpause', [name])}".`];
}

async function stuckWorkflowNotes(operations: WorkflowOperations, name: string): Promise<string[]> {
  const stuck = (await operations.countUnfinished([name])).filter(({ status }) => status === 'stuck');
  const total = stuck.reduce((sum, { count }) => sum + count, 0);
  if (total === 0) return [];
  const resumeAll = formatCommand('workflows resume-all', [name]);
  return [`${pluralizeCount(total, 'workflow stays', 'workflows stay')} stuck. Use "${resumeAll}".`];
}
