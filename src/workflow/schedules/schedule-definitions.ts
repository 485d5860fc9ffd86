// Validates the `schedules` option of a worker.
import { ConfigurationError, toError } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { sha256 } from '../../system/sha256.js';
import { workflowNameOf } from '../define/definition.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { ScheduleDefinition } from '../define/schedule-definition.js';
import { recordKeyOf } from '../storage/internal/record-kinds.js';
import { toStoredScheduleOptions, type StoredScheduleOptions } from './schedule-options.js';

export interface ConfiguredSchedule {
  readonly workflow: string;
  readonly key: WorkflowKey;
  readonly options: StoredScheduleOptions;
  /** The same on all workers whose config agrees about the schedule. */
  readonly hash: string;
}

/** @throws ConfigurationError listing every problem */
export async function readScheduleDefinitions(
  definitions: readonly ScheduleDefinition[],
  workflows: readonly DeclaredWorkflow[],
): Promise<readonly ConfiguredSchedule[]> {
  const check = new OptionChecker('workflows');
  const schedules: ConfiguredSchedule[] = [];
  const newestFirst = workflows.toSorted((one, other) => other.options.version - one.options.version);
  for (const [index, definition] of definitions.entries()) {
    const path = `schedules[${index}]`;
    if (!check.object(path, definition, '{ workflow, id, cron, input }')) continue;
    const { workflow, id, ...given } = definition;
    const newest = newestFirst.find(({ name }) => name === workflowNameOf(workflow));
    const key = recordKeyOf('schedule', newest?.name ?? '', id);
    check.required(definition, { id: 'a string' }, `${path}.`);
    check.nonEmptyString(`${path}.id`, id);
    if (newest === undefined) check.problem(`"${path}.workflow" must be one of the workflows in "definitions"`);
    else if (schedules.some((other) => other.key.name === key.name && other.key.id === id)) {
      check.problem(`"${path}" repeats the schedule ${JSON.stringify(id)} of workflow "${newest.name}"`);
    } else {
      try {
        // A worker must also start after the last time that an expression matches.
        const options = await toStoredScheduleOptions({ name: newest.name, id }, given, () => newest, 0);
        schedules.push({ workflow: newest.name, key, options, hash: hashOf(options) });
      } catch (error) {
        check.problems.push(...(error instanceof ConfigurationError ? error.problems : [toError(error).message]));
      }
    }
  }
  check.throwIfAny();
  return schedules;
}

function hashOf(options: StoredScheduleOptions): string {
  const { cron, timeZone, everyMs, input, attributes, overlap, catchUp, version } = options;
  return sha256(JSON.stringify([cron, timeZone, everyMs, input, attributes, overlap, catchUp, version])).slice(0, 16);
}
