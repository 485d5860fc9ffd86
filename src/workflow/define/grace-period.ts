// Validates `graceMs`, on workflows and on scopes.
import type { OptionChecker } from '../../core/base/options.js';

export function checkGracePeriod(
  { timeoutMs, graceMs }: { readonly timeoutMs?: number | undefined; readonly graceMs?: number | undefined },
  check: OptionChecker,
): void {
  check.durationMs('graceMs', graceMs);
  if (graceMs !== undefined && timeoutMs === undefined) {
    check.problem('"graceMs" needs "timeoutMs", because the grace period begins at the timeout');
  }
}
