// Workflow code that never yields can be stopped only by another process. A child therefore tells its parent when it
// replays workflows, and the parent kills it if its event loop stalls.
import type { ChildProcess } from 'node:child_process';
import { seconds } from '../../core/base/options.js';
import { Alarm, PollingLoop } from '../../core/base/async/timers.js';
import type { ReplaySupervision, ScanState } from '../operations/rehearse/workflows/workflow-scan.js';
import { systemClock } from '../../system/system-clock.js';
import type { ParentProcess } from './host.js';

const HEARTBEAT_INTERVAL_MS = 250;
/** A worker that stalls for this long loses its leases soon after. */
const MAX_STALL_MS = seconds(5);
/** Parsing one large history can take seconds on a busy machine. */
const MAX_STALL_OF_ONE_RUN_MS = seconds(10);

interface ReplayMessage {
  /** Null when the replays are over. */
  readonly fallback?: ScanState | null;
}

/** For the child. */
export function reportReplaysTo(parent: ParentProcess, resumeFrom?: ScanState): ReplaySupervision {
  const heartbeats = new PollingLoop(
    systemClock,
    () => HEARTBEAT_INTERVAL_MS,
    () => parent.send({}),
  );
  return {
    resumeFrom,
    onReplay(fallback) {
      if (fallback === undefined) heartbeats.stop();
      else heartbeats.start();
      return parent.send({ fallback: fallback ?? null } satisfies ReplayMessage);
    },
  };
}

/**
 * For the parent.
 * @returns where a new child must continue, if this one hung or died during a replay. Resolves when the child is gone.
 */
export function watchReplays(child: ChildProcess): Promise<ScanState | undefined> {
  let fallback: ScanState | undefined;
  const stall = new Alarm(systemClock, () => child.kill('SIGKILL'));
  child.on('message', (message: ReplayMessage | null) => {
    if (message?.fallback !== undefined) fallback = message.fallback ?? undefined;
    if (fallback === undefined) stall.cancel();
    else stall.set(fallback.suspects > 1 ? MAX_STALL_MS : MAX_STALL_OF_ONE_RUN_MS);
  });
  return new Promise((resolve) => {
    const ended = (): void => {
      stall.close();
      resolve(fallback);
    };
    // Unlike `exit`, `close` follows the last message.
    child.once('close', ended).once('error', ended);
  });
}
