// The stored state of a schedule, and the pure functions that advance it.
import { SCHEDULED_MS } from '../define/definition.js';
import type { ScheduleOptions } from '../define/schedule-definition.js';
import type { StoredScheduleOptions } from './schedule-options.js';
import { findLastTickUpTo, createNextTickFunction, type NextTick, type ScheduleTiming } from './ticks.js';

/** The search attribute that holds the id of the schedule that started a workflow. */
export const SCHEDULE_ID_SEARCH_ATTRIBUTE = 'pulsework.schedule';
/** Further ticks stay due until there is room, and are then subject to the catch-up policy. */
export const MAX_QUEUED_TICKS = 100;

/** Says which config of the workers a schedule follows. */
export interface ConfigClaim {
  readonly hash: string;
  /** The hashes of the latest configs, in the order in which workers first had them. */
  readonly seen: readonly string[];
  readonly salt: string;
}

interface OptionsInEffect extends StoredScheduleOptions {
  /** Absent if a `set` call has chosen the options. Earlier releases keep it with them. */
  readonly config?: ConfigClaim | undefined;
}

export interface ScheduleState {
  /** Absent once the schedule is deleted. */
  readonly options?: OptionsInEffect | undefined;
  readonly paused: boolean;
  /** The first tick that has not been handled. */
  readonly nextMs?: number | undefined;
  /** Replaced timings that still have unhandled ticks, oldest first. */
  readonly earlier?: readonly (ScheduleTiming & { readonly untilMs: number })[] | undefined;
  /** Ticks that wait for the overlap policy. */
  readonly queued: readonly number[];
  /** Workflows that the next pass starts. */
  readonly starting: readonly ScheduledStart[];
  /** The id of the latest workflow. */
  readonly lastId?: string | undefined;
  readonly lastStartMs?: number | undefined;
  /** Why the latest workflow could not be started. */
  readonly error?: string | undefined;
  /** Set while no live worker has the config of `options`. Ticks wait in the meantime. */
  readonly unclaimedSinceMs?: number | undefined;
  /** That has lasted too long for a restart. */
  readonly isRemoved?: true | undefined;
  /** A `set` call of release 2.0.0 or older, which applies if the config goes away, as in a rollback. */
  readonly deferredSet?: { readonly options: StoredScheduleOptions; readonly atMs: number } | undefined;
}

export interface ScheduledStart extends Pick<
  StoredScheduleOptions,
  'input' | 'attributes' | 'version' | 'declaredFields'
> {
  readonly id: string;
}

export type ScheduleAction =
  | {
      readonly kind: 'set';
      readonly options: OptionsInEffect;
      /** The sender has found no live worker with the schedule in its config. */
      readonly overridesConfig?: true | undefined;
    }
  | { readonly kind: 'trigger'; readonly workflowId: string }
  | { readonly kind: 'pause' | 'resume' | 'delete' };

export type ScheduleCommand = ScheduleAction & { readonly atMs: number };

export const EMPTY_SCHEDULE_STATE: ScheduleState = { paused: false, queued: [], starting: [] };

export function isScheduleDeleted({ options }: ScheduleState): boolean {
  return options === undefined;
}

export function workflowIdForTick(scheduleId: string, tickMs: number): string {
  return `${scheduleId}@${new Date(tickMs).toISOString()}`;
}

/**
 * Returns the tick for which a schedule started this workflow, however late it runs, and also in a fork. Returns
 * undefined for other workflows, unless their id has the form that schedules use.
 * @example
 * const day = scheduledTime(flow)?.toISOString().slice(0, 10);
 */
export function scheduledTime(flow: { readonly id: string }): Date | undefined {
  const time =
    (flow as { readonly [SCHEDULED_MS]?: number })[SCHEDULED_MS] ??
    /@(\d{4}-\d\d-\d\dT[\d:.]{12}Z)(?:-manual-\w+)?$/.exec(flow.id)?.[1];
  return time === undefined ? undefined : new Date(time);
}

export function applyCommand(state: ScheduleState, command: ScheduleCommand): ScheduleState {
  const { options, paused } = state;
  if (command.kind === 'set') return applySet(state, command);
  if (options === undefined) return state;
  switch (command.kind) {
    case 'pause':
      return { ...state, paused: true, nextMs: undefined, earlier: undefined, queued: [] };
    case 'resume':
      return paused ? { ...state, paused: false, nextMs: createNextTickFunction(options)(command.atMs) } : state;
    case 'trigger':
      return withScheduledStarts(state, [command.workflowId]);
    case 'delete':
      return { ...EMPTY_SCHEDULE_STATE, starting: state.starting };
  }
}

function applySet(state: ScheduleState, command: Extract<ScheduleCommand, { kind: 'set' }>): ScheduleState {
  const { options, paused } = state;
  const isFromConfig = command.options.config !== undefined;
  if (options?.config !== undefined && !isFromConfig && command.overridesConfig !== true) {
    return { ...state, deferredSet: { options: command.options, atMs: command.atMs } };
  }
  const { isRemoved: _isRemoved, deferredSet, unclaimedSinceMs, ...rest } = state;
  const changed = { ...rest, options: command.options, ...(isFromConfig && { deferredSet, unclaimedSinceMs }) };
  // Services set their schedules at each start. That must not forget the ticks that they missed.
  if (paused || (['cron', 'timeZone', 'everyMs'] as const).every((name) => options?.[name] === command.options[name])) {
    return changed;
  }
  if (options === undefined || (state.nextMs ?? Infinity) > command.atMs) {
    return { ...changed, earlier: undefined, nextMs: createNextTickFunction(command.options)(command.atMs) };
  }
  const { cron, timeZone, everyMs } = options;
  return {
    ...changed,
    earlier: [...replacedTimingsWithTicksLeft(state), { cron, timeZone, everyMs, untilMs: command.atMs }],
  };
}

function replacedTimingsWithTicksLeft({
  earlier = [],
  nextMs = Infinity,
}: ScheduleState): NonNullable<ScheduleState['earlier']> {
  return earlier.filter(({ untilMs }) => untilMs >= nextMs);
}

/** Each replaced timing provides the ticks up to the time of its replacement. */
function nextTickAcrossTimingChanges(state: ScheduleState, options: ScheduleOptions): NextTick {
  const timings = [...replacedTimingsWithTicksLeft(state), { ...options, untilMs: Infinity }];
  const periods = timings.map((timing) => ({ next: createNextTickFunction(timing), untilMs: timing.untilMs }));
  return (afterMs) => {
    let fromMs = afterMs;
    for (const { next, untilMs } of periods) {
      const tickMs = next(fromMs);
      if (tickMs !== undefined && tickMs <= untilMs) return tickMs;
      fromMs = Math.max(fromMs, untilMs);
    }
    return undefined;
  };
}

export function withScheduledStarts(state: ScheduleState, ids: readonly string[]): ScheduleState {
  const { input, attributes, version, declaredFields } = state.options ?? {};
  const starting = [...state.starting, ...ids.map((id) => ({ id, input, attributes, version, declaredFields }))];
  return { ...state, starting, lastId: ids.at(-1) ?? state.lastId };
}

/** Applies the catch-up policy to the ticks up to `missedUntilMs`. @returns the first tick that remains */
export function firstTickAfterCatchUp(state: ScheduleState, missedUntilMs: number, nowMs: number): number | undefined {
  const { options, nextMs } = state;
  if (options === undefined || nextMs === undefined || nextMs > missedUntilMs || options.catchUp === 'all') {
    return nextMs;
  }
  const next = nextTickAcrossTimingChanges(state, options);
  return options.catchUp === 'none' ? next(missedUntilMs) : findLastTickUpTo(next, nextMs, nowMs);
}

export function queueDueTicks(state: ScheduleState, nowMs: number): ScheduleState {
  let { nextMs } = state;
  if (state.options === undefined || nextMs === undefined || nextMs > nowMs) return state;
  const next = nextTickAcrossTimingChanges(state, state.options);
  const queued = [...state.queued];
  for (; nextMs !== undefined && nextMs <= nowMs && queued.length < MAX_QUEUED_TICKS; nextMs = next(nextMs)) {
    queued.push(nextMs);
  }
  return { ...state, queued, nextMs };
}

/** Applies the overlap policy. Ticks in neither list are skipped. */
export function applyOverlapPolicy(
  { options, queued }: ScheduleState,
  isBusy: boolean,
): { readonly start: readonly number[]; readonly keep: readonly number[] } {
  const overlap = options?.overlap ?? 'allow';
  if (overlap === 'allow') return { start: queued, keep: [] };
  const candidates = overlap === 'replace' ? queued.slice(-1) : queued;
  const start = candidates.slice(0, isBusy ? 0 : 1);
  return { start, keep: overlap === 'skip' ? [] : candidates.slice(start.length) };
}
