// Wraps the time, random, timer and fetch globals to report their use in workflow code. AsyncLocalStorage limits
// reports to that code, but slows all promises slightly after the first call to `within`.
import { AsyncLocalStorage } from 'node:async_hooks';
import nodeCrypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { performance } from 'node:perf_hooks';
import type { GlobalGuard, NondeterministicCall } from '../ports/global-guard.js';
import { SystemPromiseScope } from './promise-scope.js';

type ReportCall = (use: NondeterministicCall) => void;

interface GuardedGlobal {
  readonly owner: object;
  readonly name: string;
  readonly what: string;
  readonly instead: string;
  /** Also report calls from installed packages. */
  readonly always?: true | undefined;
}

const USE_STEP_HINT = 'flow.step() for external calls';
const USE_RANDOM_HINT = 'flow.random() or flow.uuid()';

const GUARDED_GLOBALS: readonly GuardedGlobal[] = [
  { owner: Date, name: 'now', what: 'Date.now()', instead: 'flow.now()' },
  { owner: performance, name: 'now', what: 'performance.now()', instead: 'flow.now()' },
  { owner: Math, name: 'random', what: 'Math.random()', instead: 'flow.random()' },
  { owner: globalThis.crypto, name: 'randomUUID', what: 'crypto.randomUUID()', instead: 'flow.uuid()', always: true },
  {
    owner: globalThis.crypto,
    name: 'getRandomValues',
    what: 'crypto.getRandomValues()',
    instead: USE_RANDOM_HINT,
    always: true,
  },
  ...['randomUUID', 'randomBytes', 'randomInt'].map(
    (name) => ({ owner: nodeCrypto, name, what: `crypto.${name}()`, instead: USE_RANDOM_HINT, always: true }) as const,
  ),
  ...['setTimeout', 'setInterval', 'setImmediate'].map((name) => ({
    owner: globalThis,
    name,
    what: `${name}()`,
    instead: 'flow.sleep()',
  })),
  { owner: globalThis, name: 'fetch', what: 'fetch()', instead: USE_STEP_HINT },
];

/** The wrapped functions do not call each other, so each use is reported once. */
const storage = new AsyncLocalStorage<ReportCall | undefined>();
let installCount = 0;
let restorers: readonly (() => void)[] = [];

export const systemGlobalGuard: GlobalGuard = {
  promiseScope: () => new SystemPromiseScope(),
  install: () => {
    if (installCount++ === 0) {
      restorers = [...GUARDED_GLOBALS.map(watch), watchDate()];
      syncBuiltinESMExports();
    }
    let isInstalled = true;
    return () => {
      if (!isInstalled) return;
      isInstalled = false;
      if (--installCount > 0) return;
      for (const undo of restorers) undo();
      syncBuiltinESMExports();
    };
  },
  within: (report, run) => storage.run(report, run),
};

/** Returns a function that restores the original, unless other code has replaced the wrapper. */
function watch(watched: GuardedGlobal): () => void {
  const { owner, name } = watched;
  const own = Object.getOwnPropertyDescriptor(owner, name);
  const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown;
  const replacement = function (this: unknown, ...args: unknown[]): unknown {
    reportUse(watched, replacement);
    return Reflect.apply(original, this, args);
  };
  // Preserve properties such as the name and the `util.promisify` hook.
  Object.defineProperties(replacement, Object.getOwnPropertyDescriptors(original));
  const given = { configurable: true, writable: true, enumerable: own?.enumerable ?? true };
  Object.defineProperty(owner, name, { ...given, value: replacement });
  return () => {
    if (Reflect.get(owner, name) !== replacement) return;
    if (own === undefined) Reflect.deleteProperty(owner, name);
    else Object.defineProperty(owner, name, own);
  };
}

function watchDate(): () => void {
  const Original = Date;
  const now = { what: 'new Date()', instead: 'new Date(flow.now())' };
  const construct: ProxyHandler<DateConstructor>['construct'] = (target, args: unknown[], newTarget) => {
    if (args.length === 0) reportUse(now, construct);
    return Reflect.construct(target, args, newTarget) as object;
  };
  const apply = (target: DateConstructor): string => {
    reportUse({ what: 'Date()', instead: now.instead }, apply);
    return target();
  };
  const watched = new Proxy(Original, { construct, apply });
  globalThis.Date = watched;
  Original.prototype.constructor = watched;
  return () => {
    Original.prototype.constructor = Original;
    if (globalThis.Date === watched) globalThis.Date = Original;
  };
}

function reportUse(
  { what, instead, always }: Pick<GuardedGlobal, 'what' | 'instead' | 'always'>,
  replacement: ((...args: never[]) => unknown) | undefined,
): void {
  const report = storage.getStore();
  if (report === undefined) return;
  const caller = callerOf(replacement);
  if (always !== true && isLibraryCode(caller)) return;
  // Do not report globals used by the reporter itself.
  storage.run(undefined, () => report({ what, instead, place: sourceLocation(caller) }));
}

/** The line of the stack that called `replacement`. */
function callerOf(replacement: ((...args: never[]) => unknown) | undefined): string | undefined {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 1;
  const holder: { stack?: string } = {};
  Error.captureStackTrace(holder, replacement);
  Error.stackTraceLimit = limit;
  return holder.stack?.split('\n')[1];
}

function isLibraryCode(caller: string | undefined): boolean {
  return caller !== undefined && /[\\/]node_modules[\\/]|\bnode:/.test(caller);
}

function sourceLocation(caller: string | undefined): string | undefined {
  return /([^\\/(\s]+:\d+):\d+\)?$/.exec(caller ?? '')?.[1];
}
