// Tells whose code has called a guarded global. Without a sandbox, workflow code shares its libraries with the rest of
// the process, so only the stack separates a date library from a logger.
import { captureStack, framesOf, type StackBoundary } from './call-stack.js';
import { NEST_LOGGER, OWN_PACKAGE, isUnmappedBundle, packageOfFrame } from './package-of-frame.js';

/**
 * `exempt` is a logger, a tracer, an event listener or Node's own work. The caller is `unknown` in a bundle without a
 * source map, and in a process that hides its stack frames.
 */
export type Caller = 'application' | 'library' | 'exempt' | 'unknown';

const MAX_FRAMES = 24;

/** These never run workflow code, so the callbacks that they call, such as a timestamp format, are exempt too. */
const LOGGERS: ReadonlySet<string | undefined> = new Set([
  'pino',
  'winston',
  'bunyan',
  'log4js',
  'consola',
  'tslog',
  'debug',
  NEST_LOGGER,
]);

/** These run workflow code inside their spans, so they are exempt only above the application's nearest frame. */
const TRACERS: ReadonlySet<string> = new Set([
  '@opentelemetry',
  '@sentry',
  'dd-trace',
  'newrelic',
  'elastic-apm-node',
  'prom-client',
]);

/** A listener belongs to the code that added it. That is often a step, which must hear of a cancellation. */
const EVENT_DISPATCHERS: ReadonlySet<string> = new Set(['node:events', 'node:internal/event_target']);
const MICROTASK_RUNNER = 'node:internal/process/task_queues';

/** @param boundary the function that was called */
export function findCaller(boundary: StackBoundary): Caller {
  const frames = framesOf(captureStack(MAX_FRAMES, boundary));
  if (frames.length === 0 && framesOf(captureStack(1, undefined)).length === 0) return 'unknown';
  const packages: (string | undefined)[] = [];
  let nearestFile: string | undefined;
  let isCalledByNode = false;
  for (const frame of frames) {
    // The frames below belong to whichever timer has emptied the microtask queue.
    if (frame.getFileName() === MICROTASK_RUNNER) break;
    const file = runningFileOf(frame);
    if (file === undefined) continue;
    if (EVENT_DISPATCHERS.has(file)) return 'exempt';
    if (file.startsWith('node:')) {
      isCalledByNode ||= nearestFile === undefined;
      continue;
    }
    nearestFile ??= file;
    packages.push(packageOfFrame(frame, file));
  }
  // Without any frame, the function itself is the callback of a promise, as in `.then(Math.random)`.
  if (nearestFile === undefined) return isCalledByNode ? 'exempt' : 'application';
  const caller = callerAmong(packages);
  if (caller === 'exempt') return caller;
  if (isUnmappedBundle(nearestFile)) return 'unknown';
  return isCalledByNode ? 'library' : caller;
}

/** @param packages of each frame, nearest first */
function callerAmong(packages: readonly (string | undefined)[]): Caller {
  // Pulsework is at the bottom of many stacks, so only its own calls are exempt.
  if (packages[0] === OWN_PACKAGE || packages.some((name) => LOGGERS.has(name))) return 'exempt';
  for (const [index, name] of packages.entries()) {
    if (name === undefined) return index === 0 ? 'application' : 'library';
    if (TRACERS.has(name)) return 'exempt';
  }
  return 'library';
}

/** Returns the application's nearest line, such as `order.ts:12`, or else that of the direct caller. It is slow. */
export function findCallerLine(boundary: StackBoundary): string | undefined {
  const index = framesOf(captureStack(MAX_FRAMES, boundary)).findIndex((frame) => {
    const file = frame.getFileName() ?? 'node:';
    return !file.startsWith('node:') && packageOfFrame(frame, file) === undefined;
  });
  // The formatted stack is the one that source maps apply to.
  const { stack } = captureStack(MAX_FRAMES, boundary);
  const line = typeof stack === 'string' ? stack.split('\n')[Math.max(index, 0) + 1] : undefined;
  return /([^\\/(\s]+:\d+):\d+\)?$/.exec(line ?? '')?.[1];
}

/** Undefined for a built-in function, and a function that only awaits the running one. */
function runningFileOf(frame: NodeJS.CallSite): string | undefined {
  const file = frame.getFileName() ?? '';
  return file === '' || frame.isAsync() ? undefined : file;
}
