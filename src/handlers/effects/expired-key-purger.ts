// Deletes expired idempotency keys every hour. The stores also do that as they record outcomes, but those may stop.
import { toError } from '../../core/base/errors.js';
import { hours } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { IdempotencyStore } from '../../ports/idempotency-store.js';
import type { Logger } from '../../ports/logger.js';

const PURGE_INTERVAL_MS = hours(1);
/** Leaves the start to the handlers, and still serves a worker that restarts often. */
const FIRST_PURGE_DELAY_MS = 10_000;

type KeyStore = Pick<IdempotencyStore, 'name' | 'purgeExpired'>;

interface PurgerDependencies {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** @returns the function that stops purging */
export function startPurgingExpiredKeys(
  stores: readonly (KeyStore | undefined)[],
  deps: PurgerDependencies,
): () => void {
  const alarms = [...new Set(stores)].flatMap((store) =>
    store?.purgeExpired === undefined ? [] : schedulePurges(store, deps),
  );
  return () => alarms.forEach((alarm) => alarm.close());
}

/** Each purge schedules the next one before it calls the store, because that call may never end. */
function schedulePurges(store: KeyStore, { clock, logger }: PurgerDependencies): Alarm {
  let latest = { isRunning: false };
  const purge = async (): Promise<void> => {
    if (latest.isRunning) {
      logger.warn('deleting expired idempotency keys has not finished after an hour; trying again', {
        store: store.name,
      });
    }
    const current = { isRunning: true };
    latest = current;
    alarm.set(PURGE_INTERVAL_MS);
    try {
      if ((await store.purgeExpired?.()) === true && current === latest) alarm.set(0);
    } catch (error) {
      logger.warn('expired idempotency keys were not deleted', { store: store.name, error: toError(error) });
    }
    current.isRunning = false;
  };
  const alarm: Alarm = new Alarm(clock, () => void purge());
  alarm.set(FIRST_PURGE_DELAY_MS);
  return alarm;
}
