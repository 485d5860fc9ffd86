// Periodically acknowledges messages older than the TTL in every subscription (S-29). No timer runs without a TTL.
import { minutes } from '../../../core/base/options.js';
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';
import type { BrokerTopic } from './broker-topic.js';

/** Matches Pulsar's messageExpiryCheckIntervalInMinutes. */
const CHECK_INTERVAL_MS = minutes(5);

/** @param ttlMs 0: messages never expire. @returns the function that stops the timer */
export function startMessageExpiry(clock: Clock, ttlMs: number, topics: () => Iterable<BrokerTopic>): () => void {
  if (ttlMs === 0) return () => undefined;
  const checks = new PollingLoop(clock, CHECK_INTERVAL_MS, () => {
    for (const topic of topics()) topic.expire(clock.now() - ttlMs);
  });
  checks.start();
  return () => checks.close();
}
