// Keeps the schedules of a worker's config in the store. It sends only `set` commands, which every release can apply.
//
// The worker announces its schedules in each period, and sets those that follow an older or abandoned config.
import { toError } from '../../core/base/errors.js';
import { PollingLoop } from '../../core/base/async/timers.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { CLAIM_PERIOD_MS, claimFor, isNewerClaim, announcedConfigOf } from './config-claim.js';
import type { ConfiguredSchedule } from './schedule-definitions.js';
import { scheduleStateOf, sendScheduleCommand, schedulesOf } from './schedule-record.js';
import type { ConfigClaim, ScheduleState } from './schedule-state.js';

type Dependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'logger' | 'newSeed' | 'wake'>;

export class ConfigSchedules {
  readonly #deps: Dependencies;
  readonly #loop: PollingLoop;
  #schedules: readonly ConfiguredSchedule[] = [];
  /** The schedules whose newer config had no live worker in the latest check. */
  readonly #abandoned: Set<ConfiguredSchedule> = new Set();
  readonly #failing: Set<ConfiguredSchedule> = new Set();

  constructor(deps: Dependencies) {
    this.#deps = deps;
    const untilNextPeriodMs = (): number => CLAIM_PERIOD_MS - (deps.clock.now() % CLAIM_PERIOD_MS);
    this.#loop = new PollingLoop(deps.clock, untilNextPeriodMs, () => this.#checkAll());
  }

  /** Resolves after the first attempt to store the schedules. A failure is logged, and the next check repeats it. */
  async start(schedules: readonly ConfiguredSchedule[]): Promise<void> {
    if (schedules.length === 0) return;
    this.#schedules = schedules;
    this.#loop.start();
    await this.#checkAll();
  }

  close(): void {
    this.#loop.close();
  }

  async #checkAll(): Promise<void> {
    await Promise.all(
      this.#schedules.map((schedule) =>
        this.#check(schedule).then(
          () => this.#failing.delete(schedule),
          (error: unknown) => this.#onFailure(schedule, toError(error)),
        ),
      ),
    );
  }

  async #check(schedule: ConfiguredSchedule): Promise<void> {
    const { key, hash } = schedule;
    const deps = this.#deps;
    const records = deps.records.quiet;
    const stored = await schedulesOf(records).read(key);
    if (stored instanceof Error) throw stored;
    const state = scheduleStateOf(stored);
    const config = claimFor(hash, state.options?.config, () => deps.newSeed());
    await records.scheduleConfigs.announce(announcedConfigOf(config));
    if (!(await this.#mustSet(schedule, config, state)) || !this.#loop.isRunning) return;
    const command = { kind: 'set', options: { ...schedule.options, config }, atMs: deps.clock.now() } as const;
    await sendScheduleCommand(records, key, command, deps.newSeed());
    deps.logger.info('schedule set from the config', logFieldsOf(schedule));
    deps.wake(key, false);
  }

  async #mustSet(schedule: ConfiguredSchedule, own: ConfigClaim, state: ScheduleState): Promise<boolean> {
    const wasAbandoned = this.#abandoned.delete(schedule);
    const stored = state.options?.config;
    if (stored === undefined || state.isRemoved === true || isNewerClaim(own, stored)) return true;
    if (stored.hash === own.hash) return false;
    if (await this.#deps.records.quiet.scheduleConfigs.isLive(announcedConfigOf(stored))) return false;
    // After an outage of the store, the other workers get a period to announce themselves.
    if (!wasAbandoned) this.#abandoned.add(schedule);
    return wasAbandoned;
  }

  #onFailure(schedule: ConfiguredSchedule, error: Error): void {
    this.#abandoned.delete(schedule);
    if (this.#failing.has(schedule) || !this.#loop.isRunning) return;
    this.#failing.add(schedule);
    this.#deps.logger.warn('schedule could not be compared with the config; the worker keeps trying', {
      ...logFieldsOf(schedule),
      error,
    });
  }
}

function logFieldsOf({ workflow, key }: ConfiguredSchedule): { readonly workflow: string; readonly schedule: string } {
  return { workflow, schedule: key.id };
}
