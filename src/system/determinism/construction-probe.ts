// Finds the non-deterministic calls in the constructor and field initialisers of a workflow class. A container builds
// the class's services in the same call, and they may use the real world, so each use of `Date` needs a look at the stack.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { NondeterministicCall } from '../../ports/workflow/nondeterminism-detector.js';
import { captureStack, framesOf, type StackBoundary } from './call-stack.js';
import { DateGuard } from './date-guard.js';
import { findCaller, findCallerLine } from './global-caller.js';
import type { GuardedGlobal } from './guarded-globals.js';

interface Probe {
  readonly classNames: ReadonlySet<string>;
  readonly calls: NondeterministicCall[];
}

const MAX_FRAMES_TO_CONSTRUCTOR = 10;

const probeStorage = new AsyncLocalStorage<Probe>();
let probeCount = 0;
/** Exists while a probe runs. */
let dateGuard: DateGuard | undefined;

/** The other globals must be wrapped meanwhile. */
export async function probeConstruction(
  classNames: ReadonlySet<string>,
  construct: () => Promise<unknown>,
): Promise<readonly NondeterministicCall[]> {
  const probe: Probe = { classNames, calls: [] };
  const guard = (dateGuard ??= createDateGuard());
  probeCount += 1;
  try {
    await probeStorage.run(probe, () => guard.run(construct));
    return probe.calls.splice(0);
  } finally {
    probeCount -= 1;
    if (probeCount === 0) {
      guard.close();
      dateGuard = undefined;
    }
  }
}

/** Call it for each use of a global. @param boundary the function that was called */
export function reportToProbe(
  {
    expression,
    deterministicAlternative,
    rule,
  }: Pick<GuardedGlobal, 'expression' | 'deterministicAlternative' | 'rule'>,
  boundary: StackBoundary,
): void {
  const probe = probeCount === 0 ? undefined : probeOfCaller(boundary);
  if (probe === undefined) return;
  const caller = findCaller(boundary);
  if (caller === 'application' || (caller === 'library' && rule.kind === 'all-calls')) {
    probe.calls.push({ expression, deterministicAlternative, sourceLocation: findCallerLine(boundary) });
  }
}

function createDateGuard(): DateGuard {
  const use = { deterministicAlternative: 'new Date(flow.now())', rule: { kind: 'own-calls' } } as const;
  return new DateGuard({
    isInProbe: () => probeStorage.getStore() !== undefined,
    isProbedCode: (boundary) => probeOfCaller(boundary) !== undefined,
    report: (expression, boundary) => reportToProbe({ ...use, expression }, boundary),
  });
}

/** Undefined unless the nearest constructor above `boundary` is that of a probed class. */
function probeOfCaller(boundary: StackBoundary): Probe | undefined {
  const probe = probeStorage.getStore();
  if (probe === undefined) return undefined;
  const frames = framesOf(captureStack(MAX_FRAMES_TO_CONSTRUCTOR, boundary));
  const className = frames.find((frame) => frame.isConstructor())?.getFunctionName();
  return typeof className === 'string' && probe.classNames.has(className) ? probe : undefined;
}
