// Limits how long a message or an update waits for the workers of another release, which may never take it.
import { minutes } from '../../core/base/options.js';

const MAX_WAIT_MS = minutes(30);

export function mayAwaitRollout(sentMs: number, nowMs: number): boolean {
  return nowMs < sentMs + MAX_WAIT_MS;
}
