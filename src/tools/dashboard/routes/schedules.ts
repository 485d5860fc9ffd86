// The routes that list, show and change schedules.
import type { Redact } from '../../../core/outcome/redaction.js';
import { describeScheduleTiming } from '../../operations/workflows/descriptions.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { Clock } from '../../../ports/clock.js';
import type { ScheduleDescription, Schedules } from '../../../workflow/schedules/schedules.js';
import { shortHash } from '../../../workflow/values/run-values.js';
import type { ReadCache } from '../read-cache.js';
import { HttpError, getRoute, postRoute, type Route, type RouteRequest } from '../route.js';
import { requireShownState } from '../shown-state.js';
import { previewText, renderValue, type ValuePreview } from '../value-preview.js';

export interface ScheduleRow extends Omit<ScheduleDescription, 'input' | 'attributes'> {
  readonly timing: string;
  readonly isTypePaused: boolean;
  /** A change sends it back. */
  readonly state: string;
  /** The server's time. A trigger sends it back, because it is part of the new workflow's id. */
  readonly shownMs: number;
}

export interface ScheduleView extends ScheduleRow {
  readonly input: ValuePreview | undefined;
}

export function scheduleRoutes(operations: WorkflowOperations, reads: ReadCache, clock: Clock): Route[] {
  const rowOf = (schedule: ScheduleDescription, isTypePaused: boolean): ScheduleRow => {
    const { input: _input, attributes: _attributes, error, ...rest } = schedule;
    const redact = operations.redactRuleFor(schedule.workflow);
    return {
      ...rest,
      isTypePaused,
      timing: describeScheduleTiming(schedule),
      error: error && previewText(error, redact),
      state: stateOf(schedule, redact),
      shownMs: clock.now(),
    };
  };
  return [
    getRoute('schedules', () =>
      reads.get(['schedules'], async () => {
        const pausedTypes = await operations.listPausedTypes();
        return (await operations.listSchedules()).map((each) => rowOf(each, pausedTypes.includes(each.workflow)));
      }),
    ),
    getRoute('schedules/show', async (request): Promise<ScheduleView> => {
      const schedule = await requireSchedule(operations, request);
      const input = schedule.input === undefined ? undefined : await request.createPreview('input', schedule.input);
      return { ...rowOf(schedule, await operations.isTypePaused(schedule.workflow)), input };
    }),
    ...(['pause', 'resume', 'trigger', 'delete'] as const).map((verb) =>
      postRoute(`schedules/${verb}`, `${verb} schedule`, async (request) => {
        const name = request.text('name');
        const { schedules } = operations.clientFor(name);
        await requireUnchangedSchedule(operations, request);
        if (verb === 'trigger') return { workflowId: await trigger(schedules, request, clock) };
        await schedules[verb](name, request.text('id'));
        return {};
      }),
    ),
  ];
}

/** A tick does not change it. It has only the masked input, so that nobody can test guesses of a secret against it. */
function stateOf(schedule: ScheduleDescription, redact: Redact | undefined): string {
  const { paused, overlap, catchUp, input } = schedule;
  const facts = [paused, describeScheduleTiming(schedule), overlap, catchUp, renderValue(input, redact).text];
  return shortHash(JSON.stringify(facts));
}

async function requireSchedule(operations: WorkflowOperations, { text }: RouteRequest): Promise<ScheduleDescription> {
  const name = text('name');
  const id = text('id');
  const schedule = await operations.clientFor(name).schedules.describe(name, id);
  if (schedule === undefined) throw new HttpError(404, `workflow "${name}" has no schedule "${id}"`);
  return schedule;
}

/** Only the list has a damaged schedule, which an operator must be able to delete. */
async function requireUnchangedSchedule(operations: WorkflowOperations, request: RouteRequest): Promise<void> {
  if (request.optionalText('state') === undefined) return;
  const name = request.text('name');
  const id = request.text('id');
  const { schedules } = operations.clientFor(name);
  const schedule = await schedules
    .describe(name, id)
    .catch(async () => (await schedules.list(name)).find((each) => each.id === id));
  const state = schedule === undefined ? '' : stateOf(schedule, operations.redactRuleFor(name));
  requireShownState(request, state, `schedule ${JSON.stringify(id)}`);
}

/** The workflow's id comes from the request alone, so that a repeat is recognised even after a restart. */
function trigger(schedules: Schedules, request: RouteRequest, clock: Clock): Promise<string> {
  const name = request.text('name');
  const id = request.text('id');
  const unique = request.optionalText('requestId');
  if (unique === undefined) return schedules.trigger(name, id);
  const atMs = Math.min(request.optionalNumber('shownMs') ?? Infinity, clock.now());
  return schedules.triggerOnce(name, id, { atMs, unique });
}
