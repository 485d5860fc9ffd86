// Handles non-deterministic calls, such as `Date.now()`, in workflow methods.
import type { GlobalGuard, NondeterministicCall } from '../../ports/global-guard.js';
import type { Logger } from '../../ports/logger.js';

export type DeterminismGuard = 'off' | 'warn' | 'block';

export const DETERMINISM_GUARDS: readonly DeterminismGuard[] = ['off', 'warn', 'block'];

/** Runs a method under the guard. @param refuse blocks the workflow with the given reason */
export type DeterminismWatch = <T>(refuse: (sentence: string) => void, run: () => T) => T;

/** Maximum distinct call sites logged in `warn` mode. */
const MAX_WARNINGS = 100;

/** @returns undefined if the guard is off */
export function createDeterminismWatch(
  kind: DeterminismGuard,
  guard: GlobalGuard,
  logger: Pick<Logger, 'warn'>,
): ((workflow: string) => DeterminismWatch) | undefined {
  if (kind === 'off') return undefined;
  if (kind === 'block')
    return () => (refuse, run) => guard.within((use) => refuse(describeNondeterministicCall(use)), run);
  const told = new Set<string>();
  return (workflow) => (_refuse, run) =>
    guard.within((use) => {
      const text = `${workflow} ${use.what} ${use.place ?? ''}`;
      if (told.has(text) || told.size >= MAX_WARNINGS) return;
      told.add(text);
      logger.warn('workflow method called a non-deterministic function', {
        workflow,
        reason: describeNondeterministicCall(use),
      });
    }, run);
}

function describeNondeterministicCall({ what, instead, place }: NondeterministicCall): string {
  const where = place === undefined ? '' : ` (${place})`;
  return `the workflow code called ${what}${where}, which is not deterministic on replay; use ${instead}`;
}
