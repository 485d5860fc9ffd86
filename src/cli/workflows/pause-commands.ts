// `pulsework workflows pause | resume`.
import type { Command } from 'commander';
import { pluralizeCount } from '../../core/base/pluralize.js';
import { checkActionApplies, performAction, requireWorkflowRecord } from '../../operations/workflows/actions.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { Cli } from '../cli.js';
import { openWorkflowOperations } from './client.js';

const CAPITALIZED_VERBS = { pause: 'Pause', resume: 'Resume' } as const;

interface PauseRequest {
  readonly kind: 'pause' | 'resume';
  readonly name: string;
  /** Undefined for the whole type. */
  readonly id: string | undefined;
  readonly dryRun: boolean;
}

export function addPauseCommands(group: Command, cli: Cli): void {
  for (const kind of ['pause', 'resume'] as const) {
    cli
      .addCommand(group, `${kind} <name> [id]`, {
        description: `${CAPITALIZED_VERBS[kind]} one workflow; without an id, ${kind} the whole type without asking.`,
        examples: [`pulsework workflows ${kind} checkout order-1`],
      })
      .option('--dry-run', 'check the target and change nothing')
      .action((name: string, id: string | undefined, { dryRun = false }: { readonly dryRun?: boolean }) =>
        pauseOrResume(cli, { kind, name, id, dryRun }),
      );
  }
}

async function pauseOrResume(cli: Cli, request: PauseRequest): Promise<void> {
  const { kind, name, id, dryRun } = request;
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
  return [`The type ${name} is paused, so nothing runs until "pulsework workflows resume ${name}".`];
}

async function stuckWorkflowNotes(operations: WorkflowOperations, name: string): Promise<string[]> {
  const stuck = (await operations.countUnfinished([name])).filter(({ status }) => status === 'stuck');
  const total = stuck.reduce((sum, { count }) => sum + count, 0);
  if (total === 0) return [];
  return [
    `${pluralizeCount(total, 'workflow stays', 'workflows stay')} stuck. Use "pulsework workflows resume-all ${name}".`,
  ];
}
