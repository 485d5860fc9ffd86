// Periodically acknowledges messages older than the TTL in every subscription (S-29). No timer runs without a TTL.
import { minutes } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { BrokerTopic } from './broker-topic.js';

/** Matches Pulsar's messageExpiryCheckIntervalInMinutes. */
const CHECK_INTERVAL_MS = minutes(5);

/** @param ttlMs 0: messages never expire. @returns the function that stops the timer */
export function startMessageExpiry(clock: Clock, ttlMs: number, topics: () => Iterable<BrokerTopic>): () => void {
  if (ttlMs === 0) return () => undefined;
  const check = (): void => {
    for (const topic of topics()) topic.expire(clock.now() - ttlMs);
    timer = clock.setTimer(CHECK_INTERVAL_MS, check);
  };
  let timer = clock.setTimer(CHECK_INTERVAL_MS, check);
  return () => timer.cancel();
}
