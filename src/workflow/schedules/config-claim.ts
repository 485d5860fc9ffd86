// Decides whose config a schedule follows. Releases have no order of their own, so the one that the store saw last
// counts as the newest. The schedule follows the newest config that a live worker has, and stops when none has it.
//
// The ticks are suspended while no live worker has the current config.
import { days, hours, minutes, seconds } from '../../core/base/options.js';
import { sha256 } from '../../system/sha256.js';
import type { AnnouncedConfig } from '../storage/internal/schedule-configs.js';
import { applyCommand, type ConfigClaim, type ScheduleState } from './schedule-state.js';

/** How often a worker announces the schedules of its config, and compares them with the store. */
export const CLAIM_PERIOD_MS: number = seconds(20);
/** Longer than a worker needs to take a schedule back. Ticks that are suspended for this long do not count as missed. */
export const CLAIM_GRACE_MS: number = minutes(2);
/** Longer than a rollout. A later removal from the config must not bring back the options of an old `set` call. */
const DEFERRED_SET_LIFETIME_MS = hours(1);
const REMOVED_SCHEDULE_LIFETIME_MS = days(1);
const CHECK_INTERVAL_MS = minutes(1);
const CHECK_INTERVAL_IN_GRACE_MS = seconds(5);
const MAX_REMEMBERED_CONFIGS = 20;

/** The id is not encoded in the store, so the salt keeps it from revealing the input. */
export function announcedConfigOf({ salt, hash }: Pick<ConfigClaim, 'salt' | 'hash'>): AnnouncedConfig {
  return { id: sha256(`${salt}/${hash}`), periodMs: CLAIM_PERIOD_MS };
}

/** The earliest time for which `scheduleConfigs.isLive` ignores the announcements before `sinceMs`. */
export function firstCheckOfAnnouncementsSince(sinceMs: number): number {
  return (Math.ceil(sinceMs / CLAIM_PERIOD_MS) + 1) * CLAIM_PERIOD_MS;
}

export function claimFor(hash: string, stored: ConfigClaim | undefined, newSalt: () => string): ConfigClaim {
  const { salt = newSalt(), seen = [] }: Partial<ConfigClaim> = stored ?? {};
  return { hash, salt, seen: seen.includes(hash) ? seen : [...seen, hash].slice(-MAX_REMEMBERED_CONFIGS) };
}

export function isNewerClaim({ hash, seen }: ConfigClaim, stored: ConfigClaim): boolean {
  return seen.indexOf(hash) > seen.indexOf(stored.hash);
}

/** @param isLive whether a live worker has the config that the schedule follows */
export function advanceClaim(given: ScheduleState, isLive: boolean, nowMs: number): ScheduleState {
  const isExpired = given.deferredSet !== undefined && given.deferredSet.atMs + DEFERRED_SET_LIFETIME_MS < nowMs;
  const {
    unclaimedSinceMs = nowMs,
    isRemoved: _isRemoved,
    ...state
  } = isExpired ? { ...given, deferredSet: undefined } : given;
  if (isLive) return state;
  const unclaimedMs = nowMs - unclaimedSinceMs;
  // Workers that have just started, or have lost the store, announce themselves within a period.
  if (state.deferredSet !== undefined && unclaimedMs > CLAIM_PERIOD_MS) {
    return applyCommand(state, { kind: 'set', options: state.deferredSet.options, overridesConfig: true, atMs: nowMs });
  }
  if (given.isRemoved === true && !state.paused && unclaimedMs >= REMOVED_SCHEDULE_LIFETIME_MS) {
    return applyCommand(state, { kind: 'delete', atMs: nowMs });
  }
  return { ...state, unclaimedSinceMs, ...(unclaimedMs >= CLAIM_GRACE_MS && { isRemoved: true }) };
}

/** When the controller looks for a live worker again. A worker that returns to a removed schedule sets it. */
export function nextClaimCheckMs(
  { options, unclaimedSinceMs, isRemoved, paused }: ScheduleState,
  nowMs: number,
): number {
  if (options?.config === undefined) return Infinity;
  if (unclaimedSinceMs === undefined) return nowMs + CHECK_INTERVAL_MS;
  if (isRemoved !== true) return nowMs + CHECK_INTERVAL_IN_GRACE_MS;
  return paused ? Infinity : Math.max(nowMs, unclaimedSinceMs + REMOVED_SCHEDULE_LIFETIME_MS);
}
