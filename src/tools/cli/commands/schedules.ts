// `pulsework schedules`: manages workflow schedules. It needs only the store; workers notice changes with their next scan.
import { InvalidArgumentError, Option, type Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import { parseWorkflowValue } from '../../operations/workflows/actions.js';
import { describeScheduleTiming } from '../../operations/workflows/descriptions.js';
import {
  CATCH_UP_POLICIES,
  OVERLAP_POLICIES,
  type ScheduleOptions,
} from '../../../workflow/define/schedule-definition.js';
import type { ScheduleDescription, Schedules } from '../../../workflow/schedules/schedules.js';
import { parseDurationMs, nameValueCollector } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError } from '../exit-codes.js';
import { openStoreOnlyWorkflowClient } from '../workflows/client.js';

interface SetScheduleFlags extends Pick<ScheduleOptions, 'cron' | 'timeZone' | 'overlap' | 'catchUp'> {
  readonly every?: number;
  readonly input?: { readonly value: unknown };
  readonly attribute?: Record<string, string>;
}

export function addSchedulesCommand(program: Command, cli: Cli): void {
  const group = program.command('schedules').description('Manage workflow schedules.');
  const command = (name: string, description: string, flags = ''): Command =>
    cli.addCommand(group, `${name} <workflow> <id>`, {
      description,
      examples: [`pulsework schedules ${name} report nightly${flags}`],
      connectsToBroker: false,
      destructive: name === 'delete',
    });
  cli
    .addCommand(group, 'list [workflow]', {
      description: 'List schedules and their next ticks.',
      examples: ['pulsework schedules list'],
      connectsToBroker: false,
    })
    .action(async (workflow?: string) => printSchedules(cli, await (await openSchedules(cli)).list(workflow)));
  command('show', 'Show a schedule with its input.').action((workflow: string, id: string) =>
    changeAndPrintSchedule(cli, workflow, id),
  );
  command('set', 'Create a schedule or replace all its options.', ` --cron '30 2 * * *' --input '"eu"'`)
    .option('--cron <expression>', 'a cron expression')
    .option('--time-zone <name>', 'the IANA time zone of --cron (default: UTC)')
    .option('--every <duration>', 'an interval such as 15m', parseDurationMs)
    .option('--input <json>', 'the input of each workflow', parseJsonInput)
    .option('--attribute <name=value>', 'a search attribute of each workflow; repeatable', nameValueCollector(cli.out))
    .addOption(
      new Option('--overlap <policy>', 'what a tick does while the previous workflow is unfinished').choices(
        OVERLAP_POLICIES,
      ),
    )
    .addOption(new Option('--catch-up <policy>', 'which missed ticks to run').choices(CATCH_UP_POLICIES))
    .action((workflow: string, id: string, flags: SetScheduleFlags) =>
      changeAndPrintSchedule(cli, workflow, id, (schedules) => setSchedule(schedules, workflow, id, flags)),
    );
  command('pause', 'Stop starting workflows.').action((workflow: string, id: string) =>
    changeAndPrintSchedule(cli, workflow, id, (schedules) => schedules.pause(workflow, id)),
  );
  command('resume', 'Continue with the next tick.').action((workflow: string, id: string) =>
    changeAndPrintSchedule(cli, workflow, id, (schedules) => schedules.resume(workflow, id)),
  );
  command('trigger', 'Start an extra workflow now and print its id.').action(async (workflow: string, id: string) => {
    const workflowId = await (await openSchedules(cli)).trigger(workflow, id);
    cli.printResult({ workflow, id, workflowId }, () => cli.out.printLine(workflowId));
  });
  command('delete', 'Delete a schedule; running workflows continue.').action(async (workflow: string, id: string) => {
    const schedules = await openSchedules(cli);
    // Unlike `describe`, the list includes an unreadable schedule.
    if (!(await schedules.list(workflow)).some((each) => each.id === id)) {
      await requireSchedule(schedules, workflow, id);
    }
    await cli.confirm(`Delete schedule "${id}" of workflow "${workflow}"?`);
    cli.printResult({ workflow, id, deleted: await schedules.delete(workflow, id) }, () =>
      cli.out.printLine('Deleted.'),
    );
  });
}

async function openSchedules(cli: Cli): Promise<Schedules> {
  return (await openStoreOnlyWorkflowClient(cli)).schedules;
}

async function setSchedule(schedules: Schedules, workflow: string, id: string, flags: SetScheduleFlags): Promise<void> {
  if ((await schedules.list(workflow)).some((each) => each.id === id && each.isInConfig)) {
    throw new CliError(
      `schedule "${id}" of workflow "${workflow}" is in the workers' config; change it there, or pause it`,
    );
  }
  await schedules.set(workflow, id, scheduleOptionsOf(flags));
}

async function changeAndPrintSchedule(
  cli: Cli,
  workflow: string,
  id: string,
  change?: (schedules: Schedules) => Promise<void>,
): Promise<void> {
  const schedules = await openSchedules(cli);
  await change?.(schedules);
  const schedule = await requireSchedule(schedules, workflow, id);
  printSchedules(cli, [schedule]);
  if (cli.isJsonOutput) return;
  const { input, attributes, overlap, catchUp, queued } = schedule;
  cli.out.printJson({ input, attributes, overlap, catchUp, queued });
}

async function requireSchedule(schedules: Schedules, workflow: string, id: string): Promise<ScheduleDescription> {
  const schedule = await schedules.describe(workflow, id);
  if (schedule !== undefined) return schedule;
  throw new CliError(`workflow "${workflow}" has no schedule "${id}"; see "pulsework schedules list"`);
}

function printSchedules(cli: Cli, schedules: readonly ScheduleDescription[]): void {
  if (cli.isJsonOutput) return schedules.forEach((schedule) => cli.out.printJson(schedule));
  if (schedules.length === 0) return cli.out.printToStderr('No schedules.');
  cli.out.printTable(
    ['WORKFLOW', 'ID', 'WHEN', 'NEXT', 'LAST WORKFLOW'],
    schedules.map((schedule) => [
      schedule.workflow,
      schedule.id,
      describeScheduleTiming(schedule),
      schedule.paused ? 'paused' : schedule.nextMs && new Date(schedule.nextMs).toISOString(),
      schedule.error === undefined ? schedule.lastWorkflowId : `not started: ${schedule.error}`,
    ]),
  );
}

function scheduleOptionsOf({
  cron,
  timeZone,
  every,
  input,
  attribute,
  overlap,
  catchUp,
}: SetScheduleFlags): ScheduleOptions {
  return { cron, timeZone, everyMs: every, input: input?.value, attributes: attribute, overlap, catchUp };
}

/** Wraps the value, because the argument parser treats null as a missing value. */
function parseJsonInput(text: string): { readonly value: unknown } {
  try {
    return { value: parseWorkflowValue(text) };
  } catch (error) {
    throw new InvalidArgumentError(`Use JSON, such as '{"region":"eu"}' or '"eu"' (${toError(error).message}).`);
  }
}
