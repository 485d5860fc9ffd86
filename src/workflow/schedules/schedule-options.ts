// Validates the options of a schedule.
import { describeAttributesLimitViolation } from '../events/event-limits.js';
import { describeValue, toError } from '../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { isStringMap } from '../events/event-message.js';
import { findCronAmbiguity, findTimeZoneAmbiguity } from './ambiguous-timings.js';
import { createNextTickFunction } from './ticks.js';
import type { DeclaredFields } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { copyArgument, toStoredValue } from '../define/plain-value.js';
import { validateStoredValue, validateValue, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { WorkflowError } from '../define/workflow-errors.js';
import { CATCH_UP_POLICIES, OVERLAP_POLICIES, type ScheduleOptions } from '../define/schedule-definition.js';
import { declaredFieldsOf } from '../rollouts/declared-fields.js';

export interface StoredScheduleOptions extends ScheduleOptions {
  /** The version that accepted the input. Earlier releases do not set it, but keep it with the options. */
  readonly version?: number | undefined;
  readonly declaredFields?: DeclaredFields | undefined;
  /** The attributes that plugins have supplied. */
  readonly contextNames?: readonly string[] | undefined;
}

/** The input is stored once for each start in a pass. */
const MAX_OPTIONS_JSON_LENGTH = 64 * 1024;

const SCHEDULE_OPTIONS = {
  cron: option.nonEmptyString(),
  timeZone: option.checkedSeparately(),
  everyMs: option.durationMs({ minMs: seconds(1) }),
  input: option.checkedSeparately(),
  attributes: option.checkedSeparately(),
  overlap: option.oneOf(OVERLAP_POLICIES),
  catchUp: option.oneOf(CATCH_UP_POLICIES),
} satisfies OptionTable<ScheduleOptions>;

/**
 * @param schedule the name of the workflow, and the id of the schedule
 * @param newest returns the workflow's newest version
 * @throws ConfigurationError; WorkflowError WORKFLOW_VALUE_INVALID
 */
export async function toStoredScheduleOptions(
  schedule: WorkflowKey,
  options: ScheduleOptions,
  newest: () => DeclaredWorkflow | undefined,
  nowMs: number,
): Promise<StoredScheduleOptions> {
  checkScheduleOptions(schedule.id, options, nowMs);
  const what = `the input of ${describeSchedule(schedule)}`;
  const { input: schema, version } = newest()?.options ?? {};
  const copy = copyArgument(options);
  const given = await validateValue(schema, copy.input);
  // Each tick validates the stored form, in which a class instance is a plain object.
  const checked = 'problem' in given ? given : await validateStoredValue(schema, toStoredValue(copy.input, what));
  if ('problem' in checked) {
    throw new WorkflowError('WORKFLOW_VALUE_INVALID', `${what} does not match the schema: ${checked.problem}`);
  }
  const { overlap = 'allow', catchUp = 'latest' } = copy;
  const stored = { ...copy, overlap, catchUp, input: toStoredValue(copy.input, what) };
  if (JSON.stringify(stored).length > MAX_OPTIONS_JSON_LENGTH) {
    throw new WorkflowError('WORKFLOW_VALUE_INVALID', `${what} is larger than 64 KiB; pass a reference to the data`);
  }
  const declaredFields = declaredFieldsOf({ input: schema, version }, stored.input);
  return { ...stored, version, ...(declaredFields && { declaredFields }) };
}

/** @param schedule the name of the workflow, and the id of the schedule */
export function describeSchedule({ name, id }: WorkflowKey): string {
  return `schedule ${JSON.stringify(id)} of workflow ${JSON.stringify(name)}`;
}

/** @throws ConfigurationError listing every problem */
function checkScheduleOptions(id: string, options: ScheduleOptions, nowMs: number): void {
  const check = new OptionChecker(`schedule ${JSON.stringify(id)}`);
  checkOptionsArgument(SCHEDULE_OPTIONS, options, check);
  const { cron, timeZone, everyMs, attributes } = options;
  if ((cron === undefined) === (everyMs === undefined)) check.problem('set either "cron" or "everyMs"');
  if (timeZone !== undefined && cron === undefined) check.problem('"timeZone" applies only to "cron"');

  if (Number.isFinite(everyMs) && !Number.isInteger(everyMs)) check.problem('"everyMs" must be an integer');

  if (attributes !== undefined && !isStringMap(attributes)) {
    check.problem('"attributes" must be an object with string values');
  }
  const tooLarge = isStringMap(attributes) ? describeAttributesLimitViolation(attributes) : undefined;
  if (tooLarge !== undefined) check.problem(tooLarge);
  const zoneProblem = timeZone === undefined ? undefined : findTimeZoneProblem(timeZone);
  if (zoneProblem !== undefined) check.problem(zoneProblem);
  const validZone = zoneProblem === undefined ? timeZone : undefined;
  const cronProblem = typeof cron === 'string' ? findCronProblem(cron, validZone, nowMs) : undefined;
  if (cronProblem !== undefined) check.problem(cronProblem);
  check.throwIfAny();
}

function findCronProblem(cron: string, timeZone: string | undefined, nowMs: number): string | undefined {
  try {
    const hasTick = createNextTickFunction({ cron, timeZone })(nowMs) !== undefined;
    return hasTick ? findCronAmbiguity(cron) : `"cron" matches no future time: ${JSON.stringify(cron)}`;
  } catch (error) {
    return `"cron" is invalid: ${toError(error).message}`;
  }
}

function findTimeZoneProblem(timeZone: string): string | undefined {
  if (isTimeZone(timeZone)) return findTimeZoneAmbiguity(timeZone);
  return `"timeZone" must be an IANA time zone such as "Europe/Berlin", got ${describeValue(timeZone)}`;
}

function isTimeZone(timeZone: string): boolean {
  try {
    return new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone !== '';
  } catch {
    return false;
  }
}
