// Wraps the time, random, timer and fetch globals to report their use in workflow code. AsyncLocalStorage limits
// reports to that code.
import { AsyncLocalStorage } from 'node:async_hooks';
import nodeCrypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { performance } from 'node:perf_hooks';
import type { NondeterminismDetector, NondeterministicCall } from '../ports/nondeterminism-detector.js';
import { captureStack, framesOf } from './call-stack.js';
import { DateGuard, type StackBoundary } from './date-guard.js';
import { findPromiseTrackingProblem } from './promise-tracking-check.js';
import { SystemPromiseScope } from './promise-scope.js';

interface Detection {
  readonly report: (use: NondeterministicCall) => void;
  readonly constructedClasses: ReadonlySet<string> | undefined;
}

interface GuardedGlobal {
  readonly owner: object;
  readonly propertyName: string;
  readonly expression: string;
  readonly deterministicAlternative: string;
  /** Also report calls from installed packages. */
  readonly always?: true | undefined;
}

const MAX_FRAMES_TO_CONSTRUCTOR = 10;
const USE_STEP_HINT = 'flow.step() for external calls';
const USE_RANDOM_HINT = 'flow.random() or flow.uuid()';

const GUARDED_GLOBALS: readonly GuardedGlobal[] = [
  { owner: Date, propertyName: 'now', expression: 'Date.now()', deterministicAlternative: 'flow.now()' },
  { owner: performance, propertyName: 'now', expression: 'performance.now()', deterministicAlternative: 'flow.now()' },
  { owner: Math, propertyName: 'random', expression: 'Math.random()', deterministicAlternative: 'flow.random()' },
  {
    owner: globalThis.crypto,
    propertyName: 'randomUUID',
    expression: 'crypto.randomUUID()',
    deterministicAlternative: 'flow.uuid()',
    always: true,
  },
  {
    owner: globalThis.crypto,
    propertyName: 'getRandomValues',
    expression: 'crypto.getRandomValues()',
    deterministicAlternative: USE_RANDOM_HINT,
    always: true,
  },
  ...['randomUUID', 'randomBytes', 'randomInt'].map(
    (name) =>
      ({
        owner: nodeCrypto,
        propertyName: name,
        expression: `crypto.${name}()`,
        deterministicAlternative: USE_RANDOM_HINT,
        always: true,
      }) as const,
  ),
  ...['setTimeout', 'setInterval', 'setImmediate'].map((name) => ({
    owner: globalThis,
    propertyName: name,
    expression: `${name}()`,
    deterministicAlternative: 'flow.sleep()',
  })),
  { owner: globalThis, propertyName: 'fetch', expression: 'fetch()', deterministicAlternative: USE_STEP_HINT },
];

/** The wrapped functions do not call each other, so each use is reported once. */
const detectionStorage = new AsyncLocalStorage<Detection | undefined>();
let installCount = 0;
let restoreCallbacks: readonly (() => void)[] = [];
let dateGuard: DateGuard | undefined;

export const systemGlobalGuard: NondeterminismDetector = {
  createPromiseScope: () => new SystemPromiseScope(),
  findPromiseTrackingProblem,
  install: () => {
    installCount += 1;
    if (installCount === 1) {
      restoreCallbacks = GUARDED_GLOBALS.map(wrapGlobal);
      dateGuard = createDateGuard();
      syncBuiltinESMExports();
    }
    let isInstalled = true;
    return () => {
      if (!isInstalled) return;
      isInstalled = false;
      installCount -= 1;
      if (installCount > 0) return;
      for (const undo of restoreCallbacks) undo();
      dateGuard?.close();
      dateGuard = undefined;
      syncBuiltinESMExports();
    };
  },
  runWithDetection: (report, run, constructedClasses) =>
    detectionStorage.run({ report, constructedClasses }, () => (dateGuard === undefined ? run() : dateGuard.run(run))),
};

/** Returns a function that restores the original, unless other code has replaced the wrapper. */
function wrapGlobal(watched: GuardedGlobal): () => void {
  const { owner, propertyName } = watched;
  const own = Object.getOwnPropertyDescriptor(owner, propertyName);
  const original = Reflect.get(owner, propertyName) as (...args: unknown[]) => unknown;
  const replacement = function (this: unknown, ...args: unknown[]): unknown {
    reportGlobalUse(watched, replacement);
    return Reflect.apply(original, this, args);
  };
  // Preserve properties such as the name and the `util.promisify` hook.
  Object.defineProperties(replacement, Object.getOwnPropertyDescriptors(original));
  const given = { configurable: true, writable: true, enumerable: own?.enumerable ?? true };
  Object.defineProperty(owner, propertyName, { ...given, value: replacement });
  return () => {
    if (Reflect.get(owner, propertyName) !== replacement) return;
    if (own === undefined) Reflect.deleteProperty(owner, propertyName);
    else Object.defineProperty(owner, propertyName, own);
  };
}

function createDateGuard(): DateGuard {
  return new DateGuard({
    isInWorkflowContext: () => detectionStorage.getStore() !== undefined,
    isWorkflowCode: (boundary) => detectionOfCaller(boundary) !== undefined,
    report: (expression, boundary) =>
      reportGlobalUse({ expression, deterministicAlternative: 'new Date(flow.now())' }, boundary),
  });
}

/** Undefined unless workflow code has called `boundary`. */
function detectionOfCaller(boundary: StackBoundary): Detection | undefined {
  const detection = detectionStorage.getStore();
  if (detection?.constructedClasses === undefined) return detection;
  const frames = framesOf(captureStack(MAX_FRAMES_TO_CONSTRUCTOR, boundary));
  const className = frames.find((frame) => frame.isConstructor())?.getFunctionName();
  return typeof className === 'string' && detection.constructedClasses.has(className) ? detection : undefined;
}

function reportGlobalUse(
  {
    expression,
    deterministicAlternative,
    always,
  }: Pick<GuardedGlobal, 'expression' | 'deterministicAlternative' | 'always'>,
  replacement: StackBoundary,
): void {
  const detection = detectionOfCaller(replacement);
  if (detection === undefined) return;
  if (always !== true && isLibraryCode(framesOf(captureStack(1, replacement))[0])) return;
  const sourceLocation = sourceLocationOf(captureStack(1, replacement).stack);
  // Do not report globals used by the reporter itself.
  detectionStorage.run(undefined, () => detection.report({ expression, deterministicAlternative, sourceLocation }));
}

function isLibraryCode(caller: NodeJS.CallSite | undefined): boolean {
  return /[\\/]node_modules[\\/]|^node:/.test(caller?.getFileName() ?? '');
}

/** Only for display. The formatted stack is the one that source maps apply to. */
function sourceLocationOf(stack: unknown): string | undefined {
  return typeof stack === 'string' ? /([^\\/(\s]+:\d+):\d+\)?$/.exec(stack.split('\n')[1] ?? '')?.[1] : undefined;
}
