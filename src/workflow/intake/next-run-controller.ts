// Completes a replacement whose caller stopped halfway, and begins the next run if a worker of release 1.1.0 has ended
// the stopped one. That release never leases this record. In any other case, the controller finds its work done.
import { seconds } from '../../core/base/options.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { nextPollAtMs, type Controller } from '../records/controller-record.js';
import { workflowOfRecord } from '../records/record-kinds.js';
import { findUnfinishedReplacement, type NextRunCommand, type NextRunState } from '../records/waiting-starts.js';
import { storeEvent } from './event-intake.js';
import { idReuseOf } from './id-reuse.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { requestsAwaitingStop, restartIfSignalsUnread } from './next-run.js';

const MIN_POLL_INTERVAL_MS = seconds(5);

export function createNextRunController(
  controller: WorkflowKey,
  deps: IntakeDependencies,
): Controller<NextRunState, NextRunCommand> {
  const key = { name: workflowOfRecord(controller), id: controller.id };
  return async ({ sinceMs }, commands) => {
    await completeReplacement(key, commands, deps);
    const isAwaited = sinceMs !== undefined || commands.length > 0;
    if (!isAwaited || !(await isStartStillWaiting(key, deps))) return { state: {}, nextRunAt: undefined };
    const nowMs = deps.clock.now();
    const state = { sinceMs: sinceMs ?? nowMs };
    return { state, nextRunAt: Math.max(nowMs + MIN_POLL_INTERVAL_MS, nextPollAtMs(state.sinceMs, nowMs)) };
  };
}

export function isNextRunControllerUnused({ sinceMs }: NextRunState): boolean {
  return sinceMs === undefined;
}

async function completeReplacement(
  key: WorkflowKey,
  commands: readonly NextRunCommand[],
  deps: IntakeDependencies,
): Promise<void> {
  const latest = findUnfinishedReplacement(commands);
  if (latest === undefined) return;
  const result = await storeEvent(key.name, latest.event, latest.context, deps);
  if (result.kind === 'invalid') {
    deps.logger.error('workflow could not be replaced', { workflow: key.name, id: key.id, error: result.error });
  } else deps.dispatch(key, false);
}

/** Begins the next run if the stopped one has ended. */
async function isStartStillWaiting(key: WorkflowKey, deps: IntakeDependencies): Promise<boolean> {
  const snapshot = await deps.records.runs.read(key);
  if (snapshot === undefined) return false;
  const policy = idReuseOf(snapshot, deps.versions(key.name));
  if (!hasEnded(snapshot.record.status)) return requestsAwaitingStop(snapshot, policy).length > 0;
  if (await restartIfSignalsUnread(snapshot, policy, undefined, deps)) deps.dispatch(key, false);
  return false;
}
