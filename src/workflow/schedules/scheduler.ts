// The controller of one schedule. A workflow's id and its start's event id contain the tick, so repeating a start has no effect.
import { isPermanentError } from '../../core/base/errors.js';
import { minutes, seconds } from '../../core/base/options.js';
import { toRedactedJournalError } from '../../core/formats/workflow-journal.js';
import type { LogFields } from '../../ports/logger.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { EventMessage } from '../events/event-message.js';
import { startIdOf } from '../events/run-identity.js';
import { appendEvent } from '../intake/append-event.js';
import { storeEvent } from '../intake/event-intake.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { ensureSeedSecret } from '../intake/seed-secret.js';
import { nextPollAtMs, type Controller, type ControllerResult } from '../storage/internal/controller-record.js';
import { workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { TroubleMonitor } from '../reporting/trouble-monitor.js';
import {
  CLAIM_GRACE_MS,
  advanceClaim,
  firstCheckOfAnnouncementsSince,
  nextClaimCheckMs,
  announcedConfigOf,
} from './config-claim.js';
import {
  MAX_QUEUED_TICKS,
  SCHEDULE_ID_SEARCH_ATTRIBUTE,
  applyCommand,
  firstTickAfterCatchUp,
  queueDueTicks,
  applyOverlapPolicy,
  workflowIdForTick,
  withScheduledStarts,
  scheduledTime,
  type ScheduleCommand,
  type ScheduleState,
} from './schedule-state.js';
import { listOverlappingRuns } from './unfinished-runs.js';

const NEWER_WORKER_POLL_MS = seconds(1);

type Dependencies = IntakeDependencies & { readonly leaseMs: number; readonly trouble: TroubleMonitor };

export function createScheduleController(
  key: WorkflowKey,
  deps: Dependencies,
): Controller<ScheduleState, ScheduleCommand> {
  const own = new Scheduler(key, deps);
  return (state, commands) => own.runPass(state, commands);
}

class Scheduler {
  readonly #workflowName: string;
  readonly #scheduleId: string;
  readonly #deps: Dependencies;

  constructor(key: WorkflowKey, deps: Dependencies) {
    this.#workflowName = workflowOfRecord(key);
    this.#scheduleId = key.id;
    this.#deps = deps;
  }

  async runPass(stored: ScheduleState, commands: readonly ScheduleCommand[]): Promise<ControllerResult<ScheduleState>> {
    // Read the time first: a pause that arrives during the starts must still prevent later ticks.
    const nowMs = this.#deps.clock.now();
    const commanded = commands.reduce(
      (state, command) => this.#applyCommand(state, command),
      await this.#startDueWorkflows(stored),
    );
    if (commanded.options !== undefined) await ensureSeedSecret(this.#workflowName, this.#deps);
    const claimed = await this.#checkConfigClaim(commanded, nowMs);
    if (await this.#awaitsNewerWorker(claimed, nowMs)) {
      return { state: claimed, nextRunAt: nowMs + NEWER_WORKER_POLL_MS };
    }
    const { unclaimedSinceMs = nowMs } = stored;
    // A tick that has only waited for the next release to take over was not missed.
    const handledMs = nowMs - unclaimedSinceMs < CLAIM_GRACE_MS ? unclaimedSinceMs : nowMs;
    const isSuspended = claimed.options?.config !== undefined && claimed.unclaimedSinceMs !== undefined;
    const { state, nextRunAt } = isSuspended
      ? { state: claimed, nextRunAt: claimed.starting.length > 0 ? ('now' as const) : undefined }
      : await this.#handleTicks(this.#applyCatchUpPolicy(claimed, handledMs, nowMs), nowMs);
    const checkMs = nextClaimCheckMs(state, nowMs);
    if (nextRunAt === 'now' || checkMs === Infinity) return { state, nextRunAt };
    return { state, nextRunAt: Math.min(nextRunAt ?? Infinity, checkMs) };
  }

  async #checkConfigClaim(state: ScheduleState, nowMs: number): Promise<ScheduleState> {
    const config = state.options?.config;
    if (config === undefined) return state;
    const isLive = await this.#deps.records.scheduleConfigs.isLive(announcedConfigOf(config), nowMs);
    const next = advanceClaim(state, isLive, nowMs);
    if (next.isRemoved === true && state.isRemoved !== true) {
      this.#deps.logger.warn('schedule stopped: no running worker has it in its config', this.#logFields);
    }
    return next;
  }

  /**
   * A config stays live for a while after its last worker. In a rollback, a tick in that time would start a version that
   * nobody runs. A worker that lacks the version therefore waits for an announcement that follows the tick.
   */
  async #awaitsNewerWorker(state: ScheduleState, nowMs: number): Promise<boolean> {
    const { options: { config, version = 1 } = {}, nextMs = Infinity, unclaimedSinceMs } = state;
    if (config === undefined || unclaimedSinceMs !== undefined || nextMs > nowMs || version <= this.#newestVersion) {
      return false;
    }
    const atMs = Math.max(nowMs, firstCheckOfAnnouncementsSince(nextMs));
    return !(await this.#deps.records.scheduleConfigs.isLive(announcedConfigOf(config), atMs));
  }

  get #newestVersion(): number {
    return this.#deps.versions(this.#workflowName)[0]?.options.version ?? 0;
  }

  async #handleTicks(caughtUp: ScheduleState, nowMs: number): Promise<ControllerResult<ScheduleState>> {
    const state = await this.#enforceOverlapPolicy(queueDueTicks(caughtUp, nowMs));
    const { starting, queued, nextMs } = state;
    if (starting.length > 0) return { state, nextRunAt: 'now' };
    if (queued[0] === undefined) return { state, nextRunAt: nextMs };
    const pollMs = nextPollAtMs(state.lastStartMs ?? queued[0], nowMs);
    return { state, nextRunAt: queued.length < MAX_QUEUED_TICKS ? Math.min(pollMs, nextMs ?? Infinity) : pollMs };
  }

  #applyCommand(state: ScheduleState, command: ScheduleCommand): ScheduleState {
    const { kind, atMs } = command;
    const fromMs = state.queued[0] ?? state.nextMs ?? Infinity;
    if ((kind === 'pause' || kind === 'delete') && fromMs < atMs) {
      this.#deps.logger.warn('schedule dropped due ticks: it was paused or deleted before they started', {
        ...this.#logFields,
        fromMs,
        beforeMs: atMs,
      });
    }
    return applyCommand(state, command);
  }

  async #startDueWorkflows(state: ScheduleState): Promise<ScheduleState> {
    if (state.starting.length === 0) return state;
    let error: Error | undefined;
    for (const { id, input, declaredFields, attributes, version = 1 } of state.starting) {
      error = await this.#send({
        v: 1,
        kind: 'start',
        id,
        eventId: id,
        // The run of a version that this worker lacks is stored for the workers that have it.
        ...(version > this.#newestVersion ? { version } : { oldestVersion: version }),
        pulseworkCause: 'tick',
        pulseworkTickMs: scheduledTime({ id })?.getTime(),
        input,
        pulseworkFields: declaredFields,
        attributes: { ...attributes, [SCHEDULE_ID_SEARCH_ATTRIBUTE]: this.#scheduleId },
      });
      if (error !== undefined) {
        this.#deps.logger.error('schedule could not start its workflow; correct it with schedules.set()', {
          ...this.#logFields,
          error,
        });
      }
    }
    return {
      ...state,
      starting: [],
      lastStartMs: this.#deps.clock.now(),
      error: error && toRedactedJournalError(error, this.#deps.redact).message,
    };
  }

  #applyCatchUpPolicy(state: ScheduleState, handledMs: number, nowMs: number): ScheduleState {
    // A takeover after a crash delays ticks by a lease, which must not count as missing them.
    const nextMs = firstTickAfterCatchUp(state, handledMs - Math.max(minutes(1), 2 * this.#deps.leaseMs), nowMs);
    if (nextMs === state.nextMs) return state;
    this.#countSkippedTicks('missed', queueDueTicks({ ...state, queued: [] }, (nextMs ?? nowMs) - 1).queued.length);
    this.#deps.trouble.onTicksMissed(this.#workflowName, this.#scheduleId);
    this.#deps.logger.warn('schedule skipped missed ticks; set catchUp to "all" to run them', {
      ...this.#logFields,
      fromMs: state.nextMs,
      beforeMs: nextMs,
    });
    return { ...state, nextMs };
  }

  async #enforceOverlapPolicy(state: ScheduleState): Promise<ScheduleState> {
    // A triggered workflow has to exist before a tick can overlap with it.
    if (state.queued.length === 0 || state.starting.length > 0) return state;
    const overlap = state.options?.overlap ?? 'allow';
    const busy = await listOverlappingRuns(this.#deps.records, this.#workflowName, this.#scheduleId, state);
    if (overlap === 'replace') {
      for (const record of busy) await this.#cancelForReplacement(record);
    }
    const { start, keep } = applyOverlapPolicy(state, busy.length > 0);
    const ticks = state.queued.length - start.length - keep.length;
    if (ticks > 0) {
      this.#countSkippedTicks('overlap', ticks);
      this.#deps.logger.warn('schedule skipped ticks: its previous workflow has not ended', {
        ...this.#logFields,
        ticks,
        id: busy[0]?.id,
      });
    }
    return withScheduledStarts(
      { ...state, queued: keep },
      start.map((tickMs) => workflowIdForTick(this.#scheduleId, tickMs)),
    );
  }

  async #cancelForReplacement(record: WorkflowRecord): Promise<void> {
    const key = { name: this.#workflowName, id: record.id };
    const eventId = `replace-${record.retries ?? 0}-${record.runOffset ?? 0}`;
    const cancel = { v: 1, kind: 'cancel', id: key.id, eventId, startId: startIdOf(record) } as const;
    const context = this.#deps.telemetry.contextOf({}, { workflow: key.name, id: key.id, kind: cancel.kind });
    await appendEvent(key, cancel, context, this.#deps, true).catch((error: unknown) => {
      // A damaged run must not stop the schedule.
      if (!isPermanentError(error)) throw error;
    });
    this.#deps.dispatch(key, false);
  }

  #countSkippedTicks(reason: 'overlap' | 'missed', count: number): void {
    this.#deps.telemetry.ticksSkipped({ workflow: this.#workflowName, schedule: this.#scheduleId, reason, count });
  }

  /** @returns the reason if the event is rejected */
  async #send(event: EventMessage): Promise<Error | undefined> {
    const { id, kind } = event;
    const context = this.#deps.telemetry.contextOf({}, { workflow: this.#workflowName, id, kind });
    const result = await storeEvent(this.#workflowName, event, context, this.#deps);
    if (result.kind === 'invalid') return result.error;
    this.#deps.dispatch({ name: this.#workflowName, id }, false);
    return undefined;
  }

  get #logFields(): LogFields {
    return { workflow: this.#workflowName, schedule: this.#scheduleId };
  }
}
