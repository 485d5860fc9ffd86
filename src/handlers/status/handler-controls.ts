// Lists the waiting retries and blocked keys of a handler in this worker, and unblocks keys.
import { formatMessageId } from '../../core/message/message-id.js';
import type { BlockedKey } from '../../ports/runtime-view.js';
import type { WaitingRetry } from '../state/delivery-registry.js';
import type { ObservedRunner } from './observed-runner.js';
import type {
  BlockedKeyRow,
  CommandAction,
  TruncatedList,
  BlockedKeySelection,
  WaitingRetryRow,
} from './report-types.js';
import { formatKeyForDisplay, keyMatchesText, redactAndTruncate } from './display-text.js';

export function listWaitingRetries(
  runner: ObservedRunner,
  nowMs: number,
  limit: number,
): TruncatedList<WaitingRetryRow> {
  const earliest: WaitingRetry[] = [];
  let total = 0;
  for (const retry of runner.waitingRetries()) {
    total += 1;
    if (retry.dueMs >= (earliest[limit - 1]?.dueMs ?? Infinity)) continue;
    earliest.push(retry);
    earliest.sort((a, b) => a.dueMs - b.dueMs).splice(limit);
  }
  const rows = earliest.map(({ id, dueMs, failureCount }) => ({
    topic: id.topic,
    messageId: formatMessageId(id),
    dueInMs: Math.max(0, dueMs - nowMs),
    failures: failureCount,
  }));
  return { total, rows };
}

export function listBlockedKeys(runner: ObservedRunner, limit: number): TruncatedList<BlockedKeyRow> {
  const { plan } = runner;
  const all = runner.blockedKeys();
  const rows = all.slice(0, limit).map(({ key, topic, messageId, reason, waiting, stillRunning = false }) => ({
    key: formatKeyForDisplay(key, plan),
    topic,
    messageId,
    reason: redactAndTruncate(reason, [plan]),
    waiting,
    stillRunning,
  }));
  return { total: all.length, rows };
}

/** @returns the number of blocked keys or waiting retries that the command has released. */
export function unblock(runner: ObservedRunner, command: CommandAction): number {
  if (command.action === 'release' || command.action === 'skip') {
    return unblockKeys(runner, command.action, command.keys);
  }
  if (command.action !== 'retry-now') return 0;
  return runner.retryNow((id) => command.messageId === undefined || command.messageId === formatMessageId(id));
}

/**
 * Prefer a selection by message: a repeated request then cannot skip a later message that blocks the same key.
 * @returns the number of keys that were unblocked.
 */
export function unblockKeys(runner: ObservedRunner, action: 'release' | 'skip', keys: BlockedKeySelection): number {
  const isSelected = ({ key, topic, messageId }: BlockedKey): boolean => {
    if ('message' in keys) return topic === keys.message.topic && messageId === keys.message.messageId;
    // A command cannot tell a key from a message id if the reports do not list it.
    return 'key' in keys ? messageId === keys.key || keyMatchesText(key, keys.key) : true;
  };
  return runner.blockedKeys().filter((blocked) => isSelected(blocked) && runner[action](blocked.key)).length;
}
