// Handles non-deterministic calls, such as `Date.now()`, in workflow methods.
import type { NondeterminismDetector, NondeterministicCall } from '../../ports/nondeterminism-detector.js';
import type { Logger } from '../../ports/logger.js';
import { replayDivergedError } from './workflow-errors.js';

export type DeterminismGuard = 'off' | 'warn' | 'block';

export const DETERMINISM_GUARD_MODES: readonly DeterminismGuard[] = ['off', 'warn', 'block'];

/** The log message of `warn` mode. */
export const NONDETERMINISM_WARNING = 'workflow method called a non-deterministic function';

/** Runs a method under the guard. @param refuse blocks the workflow with the given reason */
export type RunWithDeterminismGuard = <T>(refuse: (sentence: string) => void, run: () => T) => T;

/** Maximum distinct call sites logged in `warn` mode. */
const MAX_WARNED_CALL_SITES = 100;

/** @returns undefined if the guard is off */
export function createDeterminismGuardFactory(
  kind: DeterminismGuard,
  guard: NondeterminismDetector,
  logger: Pick<Logger, 'warn'>,
): ((workflow: string) => RunWithDeterminismGuard) | undefined {
  if (kind === 'off') return undefined;
  if (kind === 'block') {
    return () => (refuse, run) => guard.runWithDetection((use) => refuse(describeNondeterministicCall(use)), run);
  }
  const told = new Set<string>();
  return (workflow) => (_refuse, run) =>
    guard.runWithDetection((use) => {
      const text = `${workflow} ${use.expression} ${use.sourceLocation ?? ''}`;
      if (told.has(text) || told.size >= MAX_WARNED_CALL_SITES) return;
      told.add(text);
      logger.warn(NONDETERMINISM_WARNING, {
        workflow,
        reason: describeNondeterministicCall(use),
      });
    }, run);
}

/**
 * Guards the field initialisers and constructors of a workflow class, which run again in each replay. Calls from the
 * constructors of its services are ignored.
 * @returns a replacement for `instantiate` that rejects if the guard blocks a call
 */
export function guardConstruction<T>(
  { name, workflowClass }: { readonly name: string; readonly workflowClass: object | undefined },
  instantiate: () => Promise<T>,
  ...[kind, guard, logger]: Parameters<typeof createDeterminismGuardFactory>
): () => Promise<T> {
  const ownClasses = new Set<string | undefined>();
  for (let type: unknown = workflowClass; typeof type === 'function'; type = Object.getPrototypeOf(type)) {
    ownClasses.add(type.name);
  }
  const runWithDetection: NondeterminismDetector['runWithDetection'] = (report, run) =>
    guard.runWithDetection((use) => {
      if (ownClasses.has(use.constructedClass)) report(use);
    }, run);
  const watch = createDeterminismGuardFactory(kind, { ...guard, runWithDetection }, logger)?.(name);
  if (watch === undefined || workflowClass === undefined) return instantiate;
  return () =>
    new Promise((resolve, reject) => {
      watch((reason) => reject(replayDivergedError(reason, 'NOT_DETERMINISTIC')), instantiate).then(resolve, reject);
    });
}

function describeNondeterministicCall({
  expression,
  deterministicAlternative,
  sourceLocation,
}: NondeterministicCall): string {
  const where = sourceLocation === undefined ? '' : ` (${sourceLocation})`;
  return `the workflow code called ${expression}${where}, which is not deterministic on replay; use ${deterministicAlternative}`;
}
