// `pulsework workflows mark-done | mark-failed | mark-done-all | mark-failed-all`.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { performAction, requireWorkflowRecord } from '../../operations/workflows/actions.js';
import { markWorkflows, selectWorkflowsToMark } from '../../operations/workflows/bulk-marks.js';
import { describeMark, nameStuckStep, warningsAboutMark } from '../../operations/workflows/mark-texts.js';
import { MARKS, previewMark, type MarkRequest, type StuckStepSummary } from '../../operations/workflows/marks.js';
import { listSome } from '../../operations/workflows/rerun-warnings.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { parseStep } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { addBulkOptions, filterOf, runBulkJob, scopeOf, type BulkFlags } from './bulk-driver.js';
import { openWorkflowOperations } from './client.js';
import { pausedTypeNotes } from './pause-commands.js';

interface Flags extends BulkFlags {
  readonly allSteps?: boolean;
}

const WORDING_BY_MARK = {
  done: {
    description: 'Record that you have undone a stuck step or child, and let the saga go on.',
    example: 'charge',
  },
  failed: { description: 'Record that a stuck step had no effect.', example: 'ship' },
};

const ALL_STEPS_OPTION = ['--all-steps', 'in place of a step: all steps that wait for this answer'] as const;

export function addMarkCommands(group: Command, cli: Cli): void {
  for (const mark of MARKS) {
    const { description, example } = WORDING_BY_MARK[mark];
    cli
      .addCommand(group, `mark-${mark} <name> <id> [step]`, {
        description,
        examples: [`pulsework workflows mark-${mark} checkout order-1 ${example}`],
        destructive: true,
      })
      .option(...ALL_STEPS_OPTION)
      .option('--dry-run', 'list the steps and change nothing')
      .action((name: string, id: string, step: string | undefined, flags: Flags) =>
        markOne(cli, { name, id }, { mark, step: chooseSteps(step, flags) }, flags),
      );
    const bulkCommand = cli.addCommand(group, `mark-${mark}-all <name> [step]`, {
      description: `Run mark-${mark} for the stuck workflows of a type.`,
      examples: [`pulsework workflows mark-${mark}-all checkout ${example} --since 2h --dry-run`],
      destructive: true,
    });
    addBulkOptions(bulkCommand.option(...ALL_STEPS_OPTION), cli, ['stuck']);
    bulkCommand.action((name: string, step: string | undefined, flags: Flags) =>
      markMany(cli, name, { mark, step: chooseSteps(step, flags) }, flags),
    );
  }
}

function chooseSteps(step: string | undefined, { allSteps = false }: Flags): MarkRequest['step'] {
  if (allSteps === (step !== undefined)) throw new CliError('pass either a step or --all-steps', EXIT.usage);
  return step === undefined ? { all: true } : parseStep(step);
}

async function markOne(cli: Cli, key: WorkflowKey, request: MarkRequest, { dryRun = false }: Flags): Promise<void> {
  const { mark, step } = request;
  const kind = `mark-${mark}` as const;
  const operations = await openWorkflowOperations(cli);
  const client = operations.clientFor(key.name);
  const record = await requireWorkflowRecord(client.handle(key.name, key.id));
  const { createdMs, run, state, steps } = await previewMark(
    client,
    record,
    request,
    operations.redactRuleFor(key.name),
  );
  const [only] = steps.length === 1 ? steps : [];
  const what = only === undefined ? `${steps.length} steps` : nameStuckStep(only);
  const subject = `${what} in workflow ${describeKey(key)} as ${mark}`;
  // The name of a single compensation says everything.
  const listsSteps = only?.kind !== 'failed-compensation';
  const about = { ...key, step: only?.stepName, ...(listsSteps && { steps }), dryRun };
  if (listsSteps && !cli.isJsonOutput) {
    const rows = steps.map((each) => [String(each.stepNumber), nameStuckStep(each), each.idempotencyKey]);
    cli.out.printTable(['NUMBER', 'STEP', 'IDEMPOTENCY KEY'], rows);
  }
  for (const warning of warningsAbout(steps)) cli.out.printToStderr(warning);
  if (dryRun) {
    cli.printResult({ ...about, action: kind }, () => cli.out.printLine(`Would mark ${subject}.`));
    return;
  }
  await cli.confirm(`${describeMark(mark, steps)} Mark ${subject}?`);
  const { outcome } = await performAction(client, { ...key, createdMs, run, state }, { kind, step });
  cli.printResult({ ...about, action: outcome }, () => cli.out.printLine(`Workflow ${describeKey(key)}: ${outcome}.`));
  for (const note of await pausedTypeNotes(operations, key.name)) cli.out.printToStderr(note);
}

async function markMany(cli: Cli, name: string, request: MarkRequest, flags: Flags): Promise<void> {
  const { mark } = request;
  const operations = await openWorkflowOperations(cli);
  const selection = await selectWorkflowsToMark(operations, request, filterOf(name, flags), scopeOf(cli));
  const { workflows } = selection;
  const allSteps = workflows.flatMap(({ steps }) => steps);
  await runBulkJob(cli, flags, {
    ...selection,
    notes: [...warningsAbout(allSteps), ...(workflows.length > 0 ? await pausedTypeNotes(operations, name) : [])],
    header: ['ID', 'STEPS', 'IDEMPOTENCY KEYS'],
    past: 'Marked the steps of',
    none: `No workflows wait at a step that can be marked as ${mark}.`,
    rowOf: ({ id, steps }) => [
      id,
      listSome(steps.map(nameStuckStep)),
      listSome(steps.flatMap(({ idempotencyKey }) => idempotencyKey ?? [])),
    ],
    question: (count) =>
      `${describeMark(mark, allSteps)} Mark ${pluralizeCount(allSteps.length, 'step')} of ${count} as ${mark}?`,
    perform: (onProgress) => markWorkflows(operations, request, workflows, onProgress),
  });
}

function warningsAbout(steps: readonly StuckStepSummary[]): string[] {
  return warningsAboutMark(steps).map((warning) => `warning: ${warning}`);
}
