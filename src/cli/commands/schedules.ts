// `pulsework schedules`: manages workflow schedules. It needs only the store; workers notice changes with their next scan.
import { InvalidArgumentError, Option, type Command } from 'commander';
import { timingText } from '../../operations/workflows/descriptions.js';
import {
  CATCH_UP_POLICIES,
  OVERLAP_POLICIES,
  type ScheduleOptions,
} from '../../workflow/schedules/schedule-options.js';
import type { ScheduleDescription, Schedules } from '../../workflow/schedules/schedules.js';
import { durationMs, collectNameValue } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError } from '../exit-codes.js';
import { workflowReader } from '../workflow-client.js';

interface SetFlags extends Pick<ScheduleOptions, 'cron' | 'timeZone' | 'overlap' | 'catchUp'> {
  readonly every?: number;
  readonly input?: { readonly value: unknown };
  readonly attribute?: Record<string, string>;
}

export function addSchedulesCommand(program: Command, cli: Cli): void {
  const group = program.command('schedules').description('manage workflow schedules');
  const command = (name: string, description: string, flags = ''): Command =>
    cli.command(group, `${name} <workflow> <id>`, {
      description,
      examples: [`pulsework schedules ${name} report nightly${flags}`],
      connects: false,
      destructive: name === 'delete',
    });
  cli
    .command(group, 'list [workflow]', {
      description: 'list schedules and their next ticks',
      examples: ['pulsework schedules list'],
      connects: false,
    })
    .action(async (workflow?: string) => print(cli, await (await openSchedules(cli)).list(workflow)));
  command('show', 'show a schedule with its input').action((workflow: string, id: string) => show(cli, workflow, id));
  command('set', 'create a schedule or replace all its options', ` --cron '30 2 * * *' --input '"eu"'`)
    .option('--cron <expression>', 'a cron expression')
    .option('--time-zone <name>', 'the IANA time zone of --cron (default: UTC)')
    .option('--every <duration>', 'an interval such as 15m', durationMs)
    .option('--input <json>', 'the input of each workflow', parseJsonInput)
    .option('--attribute <name=value>', 'a search attribute of each workflow; repeatable', collectNameValue)
    .addOption(
      new Option('--overlap <policy>', 'what a tick does while the previous workflow is unfinished').choices(
        OVERLAP_POLICIES,
      ),
    )
    .addOption(new Option('--catch-up <policy>', 'which missed ticks to run').choices(CATCH_UP_POLICIES))
    .action((workflow: string, id: string, flags: SetFlags) =>
      show(cli, workflow, id, (schedules) => schedules.set(workflow, id, scheduleOptionsOf(flags))),
    );
  command('pause', 'stop starting workflows').action((workflow: string, id: string) =>
    show(cli, workflow, id, (schedules) => schedules.pause(workflow, id)),
  );
  command('resume', 'continue with the next tick').action((workflow: string, id: string) =>
    show(cli, workflow, id, (schedules) => schedules.resume(workflow, id)),
  );
  command('trigger', 'start an extra workflow now and print its id').action(async (workflow: string, id: string) => {
    const workflowId = await (await openSchedules(cli)).trigger(workflow, id);
    cli.printResult({ workflow, id, workflowId }, () => cli.out.line(workflowId));
  });
  command('delete', 'delete a schedule; running workflows continue').action(async (workflow: string, id: string) => {
    const schedules = await openSchedules(cli);
    await describe(schedules, workflow, id);
    await cli.confirm(`Delete schedule "${id}" of workflow "${workflow}"?`);
    cli.printResult({ workflow, id, deleted: await schedules.delete(workflow, id) }, () => cli.out.line('Deleted.'));
  });
}

async function openSchedules(cli: Cli): Promise<Schedules> {
  return (await workflowReader(cli)).schedules;
}

async function show(
  cli: Cli,
  workflow: string,
  id: string,
  change?: (schedules: Schedules) => Promise<void>,
): Promise<void> {
  const schedules = await openSchedules(cli);
  await change?.(schedules);
  const schedule = await describe(schedules, workflow, id);
  print(cli, [schedule]);
  if (cli.json) return;
  const { input, attributes, overlap, catchUp, queued } = schedule;
  cli.out.json({ input, attributes, overlap, catchUp, queued });
}

async function describe(schedules: Schedules, workflow: string, id: string): Promise<ScheduleDescription> {
  const schedule = await schedules.describe(workflow, id);
  if (schedule !== undefined) return schedule;
  throw new CliError(`workflow "${workflow}" has no schedule "${id}"; see "pulsework schedules list"`);
}

function print(cli: Cli, schedules: readonly ScheduleDescription[]): void {
  if (cli.json) return schedules.forEach((schedule) => cli.out.json(schedule));
  if (schedules.length === 0) return cli.out.note('No schedules.');
  cli.out.table(
    ['WORKFLOW', 'ID', 'WHEN', 'NEXT', 'LAST WORKFLOW'],
    schedules.map((schedule) => [
      schedule.workflow,
      schedule.id,
      timingText(schedule),
      schedule.paused ? 'paused' : schedule.nextMs && new Date(schedule.nextMs).toISOString(),
      schedule.error === undefined ? schedule.lastWorkflowId : `not started: ${schedule.error}`,
    ]),
  );
}

function scheduleOptionsOf({ cron, timeZone, every, input, attribute, overlap, catchUp }: SetFlags): ScheduleOptions {
  return { cron, timeZone, everyMs: every, input: input?.value, attributes: attribute, overlap, catchUp };
}

/** Wraps the value, because the argument parser treats null as a missing value. */
function parseJsonInput(text: string): { readonly value: unknown } {
  try {
    return { value: JSON.parse(text) };
  } catch {
    throw new InvalidArgumentError(`Use JSON, such as '{"region":"eu"}' or '"eu"'.`);
  }
}
