// Lists the waiting retries and blocked keys of a handler in this worker, and unblocks keys.
import { formatMessageId } from '../../core/message/message-id.js';
import type { WaitingRetry } from '../../runtime/state/delivery-registry.js';
import type { SubscriptionRunner } from '../../runtime/subscription-runner.js';
import { displayKey, redactedText } from './shown-text.js';
import type { BlockedKeyRow, Excerpt, MessageReference, WaitingRetryRow } from './types.js';

const MAX_RETRIES = 10;
const MAX_KEYS = 50;

export function waitingRetries(runner: SubscriptionRunner, nowMs: number): Excerpt<WaitingRetryRow> {
  const earliest: WaitingRetry[] = [];
  let total = 0;
  for (const retry of runner.waitingRetries()) {
    total += 1;
    if (retry.dueMs >= (earliest[MAX_RETRIES - 1]?.dueMs ?? Infinity)) continue;
    earliest.push(retry);
    earliest.sort((a, b) => a.dueMs - b.dueMs).splice(MAX_RETRIES);
  }
  const rows = earliest.map(({ id, dueMs, failures }) => ({
    topic: id.topic,
    messageId: formatMessageId(id),
    dueInMs: Math.max(0, dueMs - nowMs),
    failures,
  }));
  return { total, rows };
}

export function blockedKeys(runner: SubscriptionRunner, limit: number = MAX_KEYS): Excerpt<BlockedKeyRow> {
  const { plan } = runner;
  const all = runner.blockedKeys();
  const rows = all.slice(0, limit).map(({ key, topic, messageId, reason, waiting, stillRunning = false }) => ({
    key: displayKey(key, plan),
    topic,
    messageId,
    reason: redactedText(reason, [plan]),
    waiting,
    stillRunning,
  }));
  return { total: all.length, rows };
}

/**
 * The message identifies the key, so that a repeated request cannot skip a later message that blocks the same key.
 * @returns false if the message does not block a key.
 */
export function unblock(runner: SubscriptionRunner, action: 'release' | 'skip', message: MessageReference): boolean {
  const blocked = runner
    .blockedKeys()
    .find(({ topic, messageId }) => topic === message.topic && messageId === message.messageId);
  return blocked !== undefined && runner[action](blocked.key);
}
