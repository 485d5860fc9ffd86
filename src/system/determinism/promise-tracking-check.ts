// Checks that this process lets a promise scope see who waits for a promise, and names the cause if it does not.
import { types } from 'node:util';
import { PulseworkError, toError } from '../../core/base/errors.js';
import { SystemPromiseScope } from './promise-scope.js';

export function findPromiseTrackingProblem(): string | undefined {
  if (!types.isPromise(Promise.resolve())) {
    return `${'Zone' in globalThis ? 'zone.js' : 'a library'} has replaced the global Promise`;
  }
  try {
    const scope = new SystemPromiseScope();
    const { isSeen, hasLost } = loseRace(scope);
    if (!isSeen) return 'the promise hooks of node:v8 report no promises';
    return hasLost ? undefined : 'Error.prepareStackTrace or Error.stackTraceLimit cannot be replaced';
  } catch (error) {
    const message = `workflows need the promise hooks of node:v8, which this JavaScript runtime lacks (${toError(error).message}); run them on Node or Deno, and leave them out of this process with "only"`;
    throw new PulseworkError('NOT_SUPPORTED', message, { cause: error });
  }
}

/** Runs a hand-written race, which needs both the hooks and the stack frames. */
function loseRace(scope: SystemPromiseScope): { readonly isSeen: boolean; readonly hasLost: boolean } {
  const wait = scope.leaf(
    () => new Promise<void>(() => undefined),
    (promise) => promise,
  );
  let isSeen = false;
  scope.run(() => {
    const race = new Promise<void>((resolve) => {
      void wait.then(resolve);
      resolve();
    });
    isSeen = scope.isTracking(race);
  });
  return { isSeen, hasLost: scope.hasLostRace(wait) };
}
