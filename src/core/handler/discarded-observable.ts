// Reports a user's function that returns an Observable where its result is discarded. Subscribing would change programs
// that work, because an Observable may have done its work already, or may never complete.
import { MISTAKE_WARNINGS } from './mistake-warnings.js';

interface Warner {
  warn(message: string, fields: { readonly function: string }): void;
}

/** A step's name may contain an id. Beyond this limit, a warning repeats. */
const MAX_REMEMBERED_FUNCTIONS = 1_000;

const reportedByLogger = new WeakMap<Warner, Set<string>>();

/** `subscribe` alone would also match the client of Redis or MQTT. Never throws, even for a proxy. */
export function isObservable(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const candidate: { readonly subscribe?: unknown; readonly pipe?: unknown } = value;
  try {
    return typeof candidate.subscribe === 'function' && typeof candidate.pipe === 'function';
  } catch {
    return false;
  }
}

/** For a result whose failure can stop something or be counted. @param result the awaited result */
export function throwIfObservable(result: unknown): void {
  if (isObservable(result)) throw new TypeError(MISTAKE_WARNINGS.discardedObservable);
}

/** Warns once for each logger and function. @param result the awaited result */
export function warnIfObservable(result: unknown, logger: Warner, functionName: string): void {
  if (!isObservable(result)) return;
  const reported = reportedByLogger.get(logger) ?? new Set<string>();
  if (reported.has(functionName)) return;
  if (reported.size < MAX_REMEMBERED_FUNCTIONS) reportedByLogger.set(logger, reported.add(functionName));
  logger.warn(MISTAKE_WARNINGS.discardedObservable, { function: functionName });
}
