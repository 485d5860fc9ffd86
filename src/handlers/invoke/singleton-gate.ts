// Creates the singletons of a message-scoped handler class at its first message. Startup is too early, because a
// singleton may read a variable that the program assigns after the start.
import { toError } from '../../core/base/errors.js';
import { endsWithin } from '../../core/base/async/waits.js';
import { restartTimeoutsAfter } from '../../core/handler/start-wait.js';
import { dependencyDown, type Outcome } from '../../core/outcome/outcome.js';
import type { Logger } from '../../ports/logger.js';
import { systemClock } from '../../system/system-clock.js';
import type { MessageScope } from '../plan/handler-resolver.js';

/** A waiting run may hold a database connection that the singleton needs. */
const MAX_WAIT_MS = 3_000;

/**
 * Returns a function that resolves to undefined once the singletons exist. While they fail or are slow, it resolves to
 * an outage, which uses no attempt.
 */
export function singletonGate(
  className: string,
  create: () => Promise<void> | undefined,
  logger: Logger,
): (scope: MessageScope) => Promise<Outcome | undefined> | undefined {
  const dependency = `a singleton of ${className}`;
  let isCreated = false;
  let loggedFailure: string | undefined;
  let creation: Promise<Outcome | undefined> | undefined;

  const createOnce = async (): Promise<Outcome | undefined> => {
    try {
      await create();
      isCreated = true;
      return undefined;
    } catch (thrown) {
      const error = toError(thrown);
      if (error.message !== loggedFailure) {
        logger.error('a singleton could not be created; its messages wait while the worker tries again', {
          handler: className,
          error,
        });
      }
      loggedFailure = error.message;
      return dependencyDown(dependency, { reason: error });
    }
  };
  const wait = async (scope: MessageScope): Promise<Outcome | undefined> => {
    const current = (creation ??= createOnce().finally(() => (creation = undefined)));
    // A singleton connects in real time, even in a test with a virtual clock.
    const isInTime = endsWithin(systemClock, current, MAX_WAIT_MS);
    const ended = isInTime.then(() => undefined);
    await Promise.all((scope.batch ?? [scope.delivery]).map((delivery) => restartTimeoutsAfter(delivery, ended)));
    return (await isInTime) ? current : dependencyDown(dependency, { reason: 'it is still being created' });
  };
  return (scope) => (isCreated ? undefined : wait(scope));
}
