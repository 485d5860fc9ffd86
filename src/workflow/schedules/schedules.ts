// The public API for schedules. Changes are stored as commands, and reads include those that no worker has applied yet.
import { toError } from '../../core/base/errors.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { CreationHooks } from '../../handlers/base/creation-hooks.js';
import type { WorkflowInput, WorkflowReference } from '../define/definition.js';
import { fromStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { ScheduleOptions } from '../define/schedule-definition.js';
import { WorkflowError } from '../define/workflow-errors.js';
import { describeAttributesLimitViolation } from '../events/event-limits.js';
import { toWorkflowKey } from '../events/workflow-key.js';
import { recordKeyOf, workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { announcedConfigOf } from './config-claim.js';
import { contextOfCaller, contextOfSchedule, withContext } from './schedule-context.js';
import { describeSchedule, toStoredScheduleOptions } from './schedule-options.js';
import { scheduleStateOf, sendScheduleCommand, schedulesOf, type ScheduleSnapshot } from './schedule-record.js';
import { workflowIdForTick, type ScheduleAction, type ScheduleState } from './schedule-state.js';

const REMOVED_ERROR = 'no running worker has this schedule in its config';

export interface ScheduleDescription extends ScheduleOptions {
  readonly workflow: string;
  readonly id: string;
  readonly paused: boolean;
  /** Set if the schedule comes from the `schedules` option of the workers. */
  readonly isInConfig?: true | undefined;
  /** The next tick, in epoch milliseconds. Absent while paused. A time in the past means that the schedule is behind. */
  readonly nextMs?: number | undefined;
  /** The number of ticks that wait for the previous workflow to end. */
  readonly queued: number;
  readonly lastWorkflowId?: string | undefined;
  /** Why the latest workflow could not be started, why the schedule has stopped, or why `list` could not read the schedule. */
  readonly error?: string | undefined;
}

/** Identifies a command, so that the store ignores its repeat. @internal */
export interface ScheduleCall {
  readonly atMs: number;
  /** Letters and digits. */
  readonly unique: string;
}

export interface SchedulesDependencies {
  readonly records: WorkflowRecords;
  creationHooks(): CreationHooks | undefined;
  now(): number;
  /** Returns random letters and digits. */
  newId(): string;
  /** @throws WorkflowError WORKFLOW_NOT_FOUND if the workflow is not registered */
  newest(workflow: WorkflowReference, id: string): DeclaredWorkflow | undefined;
  /** Runs the schedule now, if this process can. Otherwise a worker finds it with its next scan. */
  wake(key: WorkflowKey): void;
}

/** Starts workflows at set times. A schedule is identified by its workflow and an id. Use `workflows.schedules`. */
export class Schedules {
  readonly #deps: SchedulesDependencies;

  constructor(host: SchedulesDependencies) {
    this.#deps = host;
  }

  /**
   * Creates a schedule or replaces its options. A paused schedule stays paused. Its runs get the search attributes that
   * the `onCreate` hooks of plugins return for this call. If they return none, those of the previous call stay.
   * @throws ConfigurationError; WorkflowError WORKFLOW_VALUE_INVALID, WORKFLOW_NOT_FOUND, and ILLEGAL_STATE if running
   *   workers have the schedule in their `schedules` option
   * @example
   * await workflows.schedules.set(report, 'nightly', { cron: '30 2 * * *', timeZone: 'Europe/Berlin', input: 'eu' });
   */
  async set<W extends WorkflowReference>(
    workflow: W,
    id: string,
    options: ScheduleOptions<WorkflowInput<W>>,
  ): Promise<void> {
    const key = scheduleKey(workflow, id);
    const schedule = { name: workflowOfRecord(key), id };
    const context = contextOfCaller(schedule.name, options, this.#deps.creationHooks());
    const given = await toStoredScheduleOptions(
      schedule,
      options,
      () => this.#deps.newest(workflow, id),
      this.#deps.now(),
    );
    const previous = await this.#readOptions(key);
    await this.#refuseIfInLiveConfig(key, previous, 'change it there, or pause it');
    // An operator who changes the timing has no context, and must not take the tenant away.
    const stored = withContext(given, context ?? contextOfSchedule(previous));
    const problem = stored.attributes && describeAttributesLimitViolation(stored.attributes);
    if (problem !== undefined) {
      throw new WorkflowError('WORKFLOW_VALUE_INVALID', `${describeSchedule(schedule)}: ${problem}`);
    }
    await this.#sendCommand(key, { kind: 'set', options: stored, overridesConfig: true });
  }

  /** Stops future ticks and drops queued ones. Running workflows continue. @throws WorkflowError WORKFLOW_NOT_FOUND */
  async pause(workflow: WorkflowReference, id: string): Promise<void> {
    await this.#sendCommandIfExists(scheduleKey(workflow, id), { kind: 'pause' });
  }

  /** Continues with the next tick from now. @throws WorkflowError WORKFLOW_NOT_FOUND */
  async resume(workflow: WorkflowReference, id: string): Promise<void> {
    await this.#sendCommandIfExists(scheduleKey(workflow, id), { kind: 'resume' });
  }

  /**
   * Starts an extra workflow, even if the schedule is paused or its previous workflow is unfinished.
   * @returns the id of the workflow, which exists once a worker has started it
   * @throws WorkflowError WORKFLOW_NOT_FOUND
   */
  async trigger(workflow: WorkflowReference, id: string): Promise<string> {
    return this.triggerOnce(workflow, id, this.#newCall());
  }

  /** Like `trigger`, but a repeated call starts no second workflow. @internal */
  async triggerOnce(workflow: WorkflowReference, id: string, call: ScheduleCall): Promise<string> {
    const workflowId = `${workflowIdForTick(id, call.atMs)}-manual-${call.unique}`;
    await this.#sendCommandIfExists(scheduleKey(workflow, id), { kind: 'trigger', workflowId }, call);
    return workflowId;
  }

  /**
   * Deletes a schedule. Running workflows continue.
   * @returns false if the schedule does not exist
   * @throws WorkflowError ILLEGAL_STATE if running workers have it in their `schedules` option
   */
  async delete(workflow: WorkflowReference, id: string): Promise<boolean> {
    const key = scheduleKey(workflow, id);
    const found = await this.#tryRead(key);
    if (found === undefined) return false;
    // No worker may be able to apply a command either.
    if (found instanceof Error) return schedulesOf(this.#deps.records).remove(key);
    await this.#refuseIfInLiveConfig(key, await this.#readOptions(key), 'pause it, or remove it from the config');
    await this.#sendCommand(key, { kind: 'delete' });
    return true;
  }

  /** Returns undefined if the schedule does not exist. */
  async describe(workflow: WorkflowReference, id: string): Promise<ScheduleDescription | undefined> {
    return this.#read(scheduleKey(workflow, id));
  }

  /** Lists the schedules of one workflow, or of all, in creation order. An unreadable schedule has only an `error`. */
  async list(workflow?: WorkflowReference): Promise<readonly ScheduleDescription[]> {
    const name = workflow === undefined ? undefined : workflowOfRecord(scheduleKey(workflow, 'any'));
    const found: (ScheduleDescription | undefined)[] = [];
    const describe = async (key: WorkflowKey): Promise<ScheduleDescription | undefined> => {
      const read = await this.#tryRead(key);
      if (!(read instanceof Error)) return read;
      return {
        workflow: workflowOfRecord(key),
        id: key.id,
        input: undefined,
        paused: false,
        queued: 0,
        error: read.message,
      };
    };
    for await (const page of schedulesOf(this.#deps.records).outlinePages(name)) {
      found.push(...(await Promise.all(page.map((record) => describe({ name: record.name, id: record.id })))));
    }
    return found.filter((schedule) => schedule !== undefined);
  }

  async #read(key: WorkflowKey): Promise<ScheduleDescription | undefined> {
    const found = await this.#tryRead(key);
    if (found instanceof Error) throw found;
    return found;
  }

  /** Returns the error of an unreadable record. @throws the errors of the store */
  async #tryRead(key: WorkflowKey): Promise<ScheduleDescription | Error | undefined> {
    const stored = await schedulesOf(this.#deps.records).read(key);
    return stored === undefined || stored instanceof Error ? stored : describeSnapshot(key, stored);
  }

  /** Undefined for an unreadable schedule, which `set` may be about to repair. */
  async #readOptions(key: WorkflowKey): Promise<ScheduleState['options']> {
    const stored = await schedulesOf(this.#deps.records).read(key);
    if (stored === undefined || stored instanceof Error) return undefined;
    return describeSnapshot(key, stored) instanceof Error ? undefined : scheduleStateOf(stored).options;
  }

  async #refuseIfInLiveConfig(key: WorkflowKey, options: ScheduleState['options'], remedy: string): Promise<void> {
    const config = options?.config;
    if (config === undefined || !(await this.#deps.records.scheduleConfigs.isLive(announcedConfigOf(config)))) return;
    const schedule = describeSchedule({ name: workflowOfRecord(key), id: key.id });
    throw new WorkflowError('ILLEGAL_STATE', `${schedule} is in the config of running workers; ${remedy}`);
  }

  async #sendCommandIfExists(key: WorkflowKey, action: ScheduleAction, call?: ScheduleCall): Promise<void> {
    if ((await this.#read(key)) === undefined) {
      throw new WorkflowError(
        'WORKFLOW_NOT_FOUND',
        `${describeSchedule({ ...key, name: workflowOfRecord(key) })} was not found`,
      );
    }
    await this.#sendCommand(key, action, call);
  }

  async #sendCommand(key: WorkflowKey, action: ScheduleAction, { atMs, unique } = this.#newCall()): Promise<void> {
    await sendScheduleCommand(this.#deps.records, key, { ...action, atMs }, unique);
    this.#deps.wake(key);
  }

  #newCall(): ScheduleCall {
    return { atMs: this.#deps.now(), unique: this.#deps.newId() };
  }
}

function describeSnapshot(key: WorkflowKey, snapshot: ScheduleSnapshot): ScheduleDescription | Error | undefined {
  try {
    const { options, paused, nextMs, queued, lastId, error, isRemoved } = scheduleStateOf(snapshot);
    if (options === undefined) return undefined;
    const {
      version: _version,
      declaredFields: _declaredFields,
      contextNames: _contextNames,
      config,
      ...given
    } = options;
    const status = { paused, nextMs, queued: queued.length, lastWorkflowId: lastId, error };
    const source = config && (isRemoved ? { nextMs: undefined, error: REMOVED_ERROR } : { isInConfig: true as const });
    return {
      workflow: workflowOfRecord(key),
      id: key.id,
      ...given,
      input: fromStoredValue(options.input),
      ...status,
      ...source,
    };
  } catch (error) {
    return toError(error);
  }
}

function scheduleKey(workflow: WorkflowReference, id: string): WorkflowKey {
  const { name } = toWorkflowKey('schedule', workflow, id);
  return recordKeyOf('schedule', name, id);
}
