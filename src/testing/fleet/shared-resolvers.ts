// The processes of a plain config share its resolver, so only the last one that uses it may close it.
import type { HandlerResolver } from '../../handlers/plan/handler-resolver.js';
import type { CrashableClock } from '../faults/crashable-clock.js';
import { interceptMethods } from '../faults/intercept-methods.js';

/** A process is identified by its clock. */
const usersByResolver: WeakMap<object, Set<CrashableClock>> = new WeakMap();

/** Returns the resolver as the process sees it. */
export function shareResolver(
  resolver: HandlerResolver | undefined,
  processClock: CrashableClock,
): HandlerResolver | undefined {
  if (typeof resolver !== 'object') return resolver;
  const users = usersByResolver.getOrInsertComputed(resolver, () => new Set());
  return interceptMethods(resolver, (method, call) => {
    users.add(processClock);
    if (method !== 'close') return call();
    users.delete(processClock);
    return [...users].every(({ hasCrashed }) => hasCrashed) ? call() : undefined;
  });
}
