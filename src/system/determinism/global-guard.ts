// While workflow code runs, the clock shows the workflow's time, and a random value, a timer or a `fetch` blocks the run.
// Loggers and tracers are exempt.
//
// No random value is ever replaced. Libraries keep pools of them for the whole process, so a replay would hand out the
// same id twice.
import { syncBuiltinESMExports } from 'node:module';
import { types } from 'node:util';
import type { GuardedRun, NondeterminismDetector } from '../../ports/workflow/nondeterminism-detector.js';
import type { StackBoundary } from './call-stack.js';
import { probeConstruction, reportToProbe } from './construction-probe.js';
import { findCaller, findCallerLine } from './global-caller.js';
import { listGuardedGlobals, listTimerCancellers, namedImportOf, type GuardedGlobal } from './guarded-globals.js';
import { SystemPromiseScope, currentGuardedRun, runAbortListeners } from './promise-scope.js';
import { findPromiseTrackingProblem } from './promise-tracking-check.js';
import { readWorkflowTime } from './workflow-clock.js';

type Restore = () => void;
type Method = (this: unknown, ...args: unknown[]) => unknown;

let installCount = 0;
const restoreCallbacks: Restore[] = [];
const originalByWrapper = new WeakMap<Method, Method>();

export const systemGlobalGuard: NondeterminismDetector = {
  createPromiseScope: () => new SystemPromiseScope(),
  findPromiseTrackingProblem,
  install,
  probeConstruction: (classNames, construct) => withGuardedGlobals(() => probeConstruction(classNames, construct)),
};

/** A function that `run` keeps, as in `const { randomUUID } = require('node:crypto')`, stays guarded afterwards. */
export async function withGuardedGlobals<T>(run: () => Promise<T>): Promise<T> {
  const uninstall = install();
  try {
    return await run();
  } finally {
    uninstall();
  }
}

function install(): Restore {
  installCount += 1;
  if (installCount === 1) restoreCallbacks.push(wrapAbort(), ...wrapDateFormats());
  // Since an earlier installation, fake timers may have brought functions of their own.
  const unwrapped = listGuardedGlobals().filter(
    ({ owner, propertyName }) => !originalByWrapper.has(Reflect.get(owner, propertyName) as Method),
  );
  restoreCallbacks.push(...unwrapped.map(wrapGlobal));
  if (unwrapped.length > 0) {
    replaceNamedImports((current, guarded) =>
      originalByWrapper.has(current) ? current : createWrapper(guarded, current),
    );
  }
  let isInstalled = true;
  return () => {
    if (!isInstalled) return;
    isInstalled = false;
    installCount -= 1;
    if (installCount > 0) return;
    for (const restore of restoreCallbacks.splice(0).toReversed()) restore();
    replaceNamedImports((current) => originalByWrapper.get(current) ?? current);
  };
}

function wrapGlobal(guarded: GuardedGlobal): Restore {
  const { owner, propertyName } = guarded;
  const wrapper = createWrapper(guarded, Reflect.get(owner, propertyName) as Method);
  return replaceProperty(owner, propertyName, { value: wrapper, writable: true });
}

/**
 * Node can only copy a module's properties to its named imports. A test's fake timers would stay there after their reset,
 * so each property holds the import's new value during the copy.
 */
function replaceNamedImports(replace: (current: Method, guarded: GuardedGlobal) => Method): void {
  const restores = listGuardedGlobals().flatMap((guarded) => {
    const current = namedImportOf(guarded) as Method | undefined;
    if (current === undefined) return [];
    return replaceProperty(guarded.owner, guarded.propertyName, { value: replace(current, guarded), writable: true });
  });
  for (const each of listTimerCancellers()) {
    restores.push(replaceProperty(each.owner, each.propertyName, { value: namedImportOf(each), writable: true }));
  }
  syncBuiltinESMExports();
  for (const restore of restores) restore();
}

function createWrapper(guarded: GuardedGlobal, original: Method): Method {
  // A proxy is slower, but a mock keeps its calls in properties, which a copy would not follow.
  const hasState = types.isProxy(original) || Object.keys(original).length > 0;
  const wrapper = hasState ? createProxyWrapper(guarded, original) : createPlainWrapper(guarded, original);
  originalByWrapper.set(wrapper, original);
  return wrapper;
}

function createPlainWrapper(guarded: GuardedGlobal, original: Method): Method {
  const wrapper: Method = function (...args) {
    const answer = answerCall(guarded, args, wrapper);
    return answer ?? original.apply(this, args);
  };
  // Preserve properties such as the name and the `util.promisify` hook.
  return Object.defineProperties(wrapper, Object.getOwnPropertyDescriptors(original));
}

function createProxyWrapper(guarded: GuardedGlobal, original: Method): Method {
  const apply = (_: Method, receiver: unknown, args: unknown[]): unknown => {
    const answer = answerCall(guarded, args, apply);
    return answer ?? original.apply(receiver, args);
  };
  return new Proxy(original, { apply });
}

/** @returns undefined if the original must answer. Even a blocked run sets its timer, on which a shared service may rely. */
function answerCall(guarded: GuardedGlobal, args: readonly unknown[], boundary: StackBoundary): unknown {
  const { rule } = guarded;
  const run = currentGuardedRun();
  if (run === undefined) reportToProbe(guarded, boundary);
  else if (rule.kind === 'clock') {
    const ms = readWorkflowTime(run, boundary);
    if (ms !== undefined) return rule.at(ms, args);
  } else if (blocksRun(guarded, run, boundary) && rule.kind === 'request') {
    // A promise that never settles would stop a service that shares its request with other callers.
    return Promise.reject(new Error(`${guarded.expression} was called in workflow code, outside a step`));
  }
  return undefined;
}

function blocksRun(
  { expression, deterministicAlternative, rule }: GuardedGlobal,
  run: GuardedRun,
  boundary: StackBoundary,
): boolean {
  const caller = findCaller(boundary);
  if (caller !== 'application' && (caller !== 'library' || rule.kind !== 'all-calls')) return false;
  return run.report({ expression, deterministicAlternative, sourceLocation: findCallerLine(boundary) });
}

/** A step's listener tells its provider to stop, often after it has awaited a token. That request must not be refused. */
function wrapAbort(): Restore {
  const { prototype } = AbortController;
  const original = Reflect.get(prototype, 'abort') as Method;
  const abort: Method = function (...args) {
    if (currentGuardedRun() === undefined) return original.apply(this, args);
    return runAbortListeners(() => original.apply(this, args));
  };
  return replaceProperty(prototype, 'abort', { value: abort, writable: true });
}

/** Without an argument, these methods read the clock. `format` is a getter that returns a bound function. */
function wrapDateFormats(): Restore[] {
  // A test's stub may lack any part, or be an arrow function.
  const intl = globalThis.Intl as { readonly DateTimeFormat?: { readonly prototype?: object } } | undefined;
  const prototype = intl?.DateTimeFormat?.prototype ?? {};
  const getFormat = Reflect.getOwnPropertyDescriptor(prototype, 'format')?.get as (() => Method) | undefined;
  // The class of fake timers has no such getter, and reads their clock.
  if (getFormat === undefined) return [];
  const get = function (this: unknown): Method {
    const bound = getFormat.call(this);
    return currentGuardedRun() === undefined ? bound : withWorkflowTimeAsDefault(bound);
  };
  const value = withWorkflowTimeAsDefault(Reflect.get(prototype, 'formatToParts') as Method);
  return [
    replaceProperty(prototype, 'format', { get }),
    replaceProperty(prototype, 'formatToParts', { value, writable: true }),
  ];
}

function withWorkflowTimeAsDefault(format: Method): Method {
  const wrapper: Method = function (date) {
    return format.call(this, date === undefined ? readWorkflowTime(currentGuardedRun(), wrapper) : date);
  };
  return wrapper;
}

/** Returns a function that restores the property, unless other code has replaced it again. */
function replaceProperty(owner: object, name: string, replacement: PropertyDescriptor): Restore {
  const own = Reflect.getOwnPropertyDescriptor(owner, name);
  Reflect.defineProperty(owner, name, { ...replacement, configurable: true, enumerable: own?.enumerable ?? true });
  return () => {
    const current = Reflect.getOwnPropertyDescriptor(owner, name);
    if (current?.value !== replacement.value || current?.get !== replacement.get) return;
    if (own === undefined) Reflect.deleteProperty(owner, name);
    else Reflect.defineProperty(owner, name, own);
  };
}
