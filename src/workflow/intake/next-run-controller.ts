// Completes a replacement whose caller stopped halfway, and begins the next run if a worker of release 1.1.0 has ended
// the stopped one. That release never leases this record. In any other case, the controller finds its work done.
import { seconds } from '../../core/base/options.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { nextPollAtMs, type Controller } from '../records/controller-record.js';
import { storeEvent, type IntakeDependencies } from './event-intake.js';
import { idReuseOf, requestsAwaitingStop, restartIfSignalsUnread } from './id-reuse.js';
import { NEXT_RUN_RECORD_PREFIX, type NextRunCommand, type NextRunState } from './next-run-commands.js';

const MIN_POLL_INTERVAL_MS = seconds(5);

export function createNextRunController(
  { name, id }: WorkflowKey,
  deps: IntakeDependencies,
): Controller<NextRunState, NextRunCommand> {
  const key = { name: name.slice(NEXT_RUN_RECORD_PREFIX.length), id };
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

/** Only the latest one matters, because it would replace the others. */
async function completeReplacement(
  key: WorkflowKey,
  commands: readonly NextRunCommand[],
  deps: IntakeDependencies,
): Promise<void> {
  const latest = commands.findLast((command) => command.kind === 'replace');
  if (
    latest === undefined ||
    commands.some(({ kind, requestId }) => kind === 'watch' && requestId === latest.requestId)
  )
    return;
  const result = await storeEvent(key.name, latest.event, latest.context, deps);
  if (result.kind === 'invalid')
    deps.logger.error('workflow could not be replaced', { workflow: key.name, id: key.id, error: result.error });
  else deps.dispatch(key, false);
}

/** Begins the next run if the stopped one has ended. */
async function isStartStillWaiting(key: WorkflowKey, deps: IntakeDependencies): Promise<boolean> {
  const snapshot = await deps.store('reading a workflow', (store) => store.read(key));
  if (snapshot === undefined) return false;
  const policy = idReuseOf(snapshot, deps.versions(key.name));
  if (!hasEnded(snapshot.record.status)) return requestsAwaitingStop(snapshot, policy).length > 0;
  if (await restartIfSignalsUnread(snapshot, policy, undefined, deps)) deps.dispatch(key, false);
  return false;
}
