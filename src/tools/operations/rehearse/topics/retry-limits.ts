// Checks a handler's new attempt limit against the attempts that its recent messages needed. Only a retry topic shows them.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { readRetryLetter } from '../../../../core/outcome/retry-letter.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import type { Inspection } from '../../messages/inspection.js';
import { readRecentMessages } from '../base/message-sample.js';
import type { RehearsalFinding } from '../base/types.js';

const MAX_RETRIES_READ = 200;

/** @throws broker errors */
export async function retryLimitFindings(
  { name, policy: { maxDeliveries }, spec }: HandlerPlan,
  retryTopic: string,
  sinceMs: number,
  inspection: Inspection,
): Promise<RehearsalFinding[]> {
  const beyondLimit = new Set<string>();
  let mostAttempts = 0;
  for await (const message of readRecentMessages(retryTopic, sinceMs, MAX_RETRIES_READ, inspection)) {
    const { attempts, originId, subscription = spec.subscription } = readRetryLetter(message).letter;
    if (subscription !== spec.subscription || attempts < maxDeliveries) continue;
    beyondLimit.add(originId);
    mostAttempts = Math.max(mostAttempts, attempts + 1);
  }
  if (beyondLimit.size === 0) return [];
  return [
    {
      check: 'handlers',
      status: 'warning',
      message: `"${name}" would give up after ${pluralizeCount(maxDeliveries, 'attempt')}, but ${pluralizeCount(beyondLimit.size, 'recent message')} on ${retryTopic} needed more, up to ${mostAttempts}`,
      identity: ['maxDeliveries', name, retryTopic, maxDeliveries],
      count: beyondLimit.size,
      fix: 'keep "maxDeliveries", unless such messages should be dead-lettered',
    },
  ];
}
