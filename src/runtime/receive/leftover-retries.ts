// Finishes the retries that another release left in a retry topic which this release does not use. That release may
// still be running, or may come and go later, so the check repeats.
import { toError } from '../../core/base/errors.js';
import { PollingLoop } from '../../core/base/timers.js';
import type { Subscription } from '../../ports/transport.js';
import { formerRetryTopics, type FormerRetryTopic } from '../plan/former-retry-topics.js';
import { retrySubscriptionSpec, type HandlerPlan } from '../plan/handler-plan.js';
import { subscribeForHandler } from './joined-subscription.js';
import { RetryIndex, type RetryIndexOptions } from './retry-index.js';

const CHECK_INTERVAL_MS = 30_000;
/** A costly check repeats at this interval once the worker has run for this long. */
const COSTLY_CHECK_INTERVAL_MS = 300_000;
const UNREAD_RETRIES_WARNING =
  'retries are waiting in a retry topic that no handler reads; set "retryTopic" again, or add a handler with this topic as its source';

/**
 * @param join takes over the subscription to a topic with retries. Without it, the worker only warns.
 * @returns a function that stops watching.
 */
export function watchLeftoverRetries(
  plan: HandlerPlan,
  options: RetryIndexOptions,
  join: ((retries: Subscription, topic: string) => void) | undefined,
): () => void {
  const { transport, clock, logger } = options;
  if (transport.backlogOf === undefined) return () => undefined;
  const stop = new AbortController();
  const index = new RetryIndex(plan, options, stop.signal);
  const joinedOrReported = new Set<string>();
  const isUnread = (topic: string): boolean => !stop.signal.aborted && !joinedOrReported.has(topic);

  const check = async ({ topic, isOwn }: FormerRetryTopic): Promise<void> => {
    if (!isUnread(topic)) return;
    // The next check repeats the question, and the handler's own consumer reports an outage.
    const backlog = (await transport.backlogOf?.(topic, plan.spec.subscription).catch(() => 0)) ?? 0;
    if (backlog === 0 || !isUnread(topic)) return;
    const fields = { handler: plan.name, topic, backlog };
    if (join === undefined || !isOwn) {
      joinedOrReported.add(topic);
      logger.warn(UNREAD_RETRIES_WARNING, fields);
      return;
    }
    try {
      const retries = await subscribeForHandler(transport, plan, retrySubscriptionSpec(plan.spec, [topic]));
      if (!isUnread(topic)) {
        await retries.close();
        return;
      }
      joinedOrReported.add(topic);
      join(retries, topic);
      logger.info('finishing the retries that another release left in its retry topic', fields);
    } catch (error) {
      if (isUnread(topic)) logger.warn(UNREAD_RETRIES_WARNING, { ...fields, error: toError(error) });
    }
  };
  const defaults = formerRetryTopics(plan, []);
  const checkRecorded = async (): Promise<void> => {
    if (stop.signal.aborted) return;
    const former = formerRetryTopics(plan, await index.refresh());
    await Promise.all(former.filter(({ topic }) => !defaults.some((each) => each.topic === topic)).map(check));
  };
  let recordedCheck = Promise.resolve();
  const checkAll = async (): Promise<void> => {
    recordedCheck = recordedCheck.then(checkRecorded);
    await Promise.all([...defaults.map(check), recordedCheck]);
  };

  const startedMs = clock.elapsedMs();
  const pauseMs = (): number =>
    transport.isBacklogCostly === true && clock.elapsedMs() - startedMs >= COSTLY_CHECK_INTERVAL_MS
      ? COSTLY_CHECK_INTERVAL_MS
      : CHECK_INTERVAL_MS;
  const polls = new PollingLoop(clock, pauseMs, checkAll);
  const stopListening = transport.onPeerClosed?.(() => void checkAll());
  if (stopListening === undefined) polls.start();
  void checkAll();
  return () => {
    stop.abort();
    polls.close();
    stopListening?.();
  };
}
