// Finishes the retries that another release left in a retry topic which this release does not use. That release may
// still be running, or may come and go later, so the check repeats.
import { toError } from '../../core/base/errors.js';
import { PollingLoop } from '../../core/base/timers.js';
import type { Subscription } from '../../ports/transport.js';
import { formerRetryTopics } from '../plan/former-retry-topics.js';
import { retrySubscriptionSpec, type HandlerPlan } from '../plan/handler-plan.js';
import { subscribeForHandler, type OpenSubscriptionOptions } from './joined-subscription.js';

const CHECK_INTERVAL_MS = 30_000;
const UNREAD_RETRIES_WARNING =
  'retries are waiting in a retry topic that no handler reads; set "retryTopic" again, or add a handler with this topic as its source';

/**
 * @param join takes over the subscription to a topic with retries. Without it, the worker only warns.
 * @returns a function that stops watching.
 */
export function watchLeftoverRetries(
  plan: HandlerPlan,
  { transport, clock, logger }: OpenSubscriptionOptions,
  join: ((retries: Subscription, topic: string) => void) | undefined,
): () => void {
  const unread = new Set(formerRetryTopics(plan));
  if (transport.backlogOf === undefined || unread.size === 0) return () => undefined;

  const check = async (topic: string): Promise<void> => {
    // The next check repeats the question, and the handler's own consumer reports an outage.
    const backlog = (await transport.backlogOf?.(topic, plan.spec.subscription).catch(() => 0)) ?? 0;
    if (backlog === 0 || !unread.has(topic)) return;
    const fields = { handler: plan.name, topic, backlog };
    if (join === undefined) {
      unread.delete(topic);
      logger.warn(UNREAD_RETRIES_WARNING, fields);
      return;
    }
    try {
      const retries = await subscribeForHandler(transport, plan, retrySubscriptionSpec(plan.spec, [topic]));
      if (!unread.delete(topic)) {
        await retries.close();
        return;
      }
      join(retries, topic);
      logger.info('finishing the retries that another release left in its retry topic', fields);
    } catch (error) {
      if (unread.has(topic)) logger.warn(UNREAD_RETRIES_WARNING, { ...fields, error: toError(error) });
    }
  };
  const checkAll = async (): Promise<void> => void (await Promise.all([...unread].map(check)));

  const polls = new PollingLoop(clock, CHECK_INTERVAL_MS, checkAll);
  const stopListening = transport.onPeerClosed?.(() => void checkAll());
  if (stopListening === undefined) polls.start();
  void checkAll();
  return () => {
    unread.clear();
    polls.close();
    stopListening?.();
  };
}
