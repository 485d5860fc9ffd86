// Reads a sample of the waiting and the recent messages of one handler and topic, without a subscription.
import { hours, minutes } from '../../../../core/base/options.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import type { Inspection } from '../../messages/inspection.js';
import { readPartitionState } from '../../messages/partition-state.js';
import { ALL_TIME, readRange, type TimeRange } from '../../messages/topic-range.js';

/** A reader goes only forwards, so the newest messages are found by reading ever older periods. */
const PERIOD_AGES_MS = [minutes(1), minutes(10), hours(1), hours(6), Infinity];
/** Bounds the search behind one old message that was never acknowledged. */
const MAX_READ_PER_WAITING = 100;

export interface SampleRequest {
  readonly topic: string;
  readonly subscription: string;
  /** `all` for a subscription that would begin at the oldest message. */
  readonly waiting: 'all' | 'unacknowledged' | 'none';
  /** Undefined if acknowledged messages do not matter. */
  readonly recentSinceMs: number | undefined;
  readonly size: number;
}

/** @returns whether more messages wait than were visited */
export async function sampleTopic(
  request: SampleRequest,
  inspection: Inspection,
  visit: (message: ReceivedMessage, isWaiting: boolean) => Promise<void>,
): Promise<boolean> {
  const partitions = await inspection.directory.partitionsOf(request.topic);
  const size = Math.ceil(request.size / partitions.length);
  let hasMoreWaiting = false;
  for (const partition of partitions) {
    const visited = new Set<string>();
    for await (const message of readWaiting(partition, request, inspection)) {
      if (message === undefined || visited.size === size) {
        hasMoreWaiting = true;
        break;
      }
      visited.add(formatMessageId(message.id));
      await visit(message, true);
    }
    let recent = 0;
    for await (const message of readRecent(partition, request.recentSinceMs, inspection)) {
      if (visited.has(formatMessageId(message.id))) continue;
      await visit(message, false);
      recent += 1;
      if (recent === size) break;
    }
  }
  return hasMoreWaiting;
}

/** Yields about `size` of the latest messages of an existing topic, divided among its partitions. */
export async function* readRecentMessages(
  topic: string,
  sinceMs: number,
  size: number,
  inspection: Inspection,
): AsyncGenerator<ReceivedMessage> {
  const partitions = await inspection.directory.partitionsOf(topic);
  for (const partition of partitions) {
    let count = 0;
    for await (const message of readRecent(partition, sinceMs, inspection)) {
      yield message;
      count += 1;
      if (count * partitions.length >= size) break;
    }
  }
}

/** Yields undefined if it gives up the search. */
async function* readWaiting(
  partition: string,
  { subscription, waiting, size }: SampleRequest,
  inspection: Inspection,
): AsyncGenerator<ReceivedMessage | undefined, undefined, undefined> {
  if (waiting === 'none') return;
  if (waiting === 'all') return yield* readRange(partition, ALL_TIME, inspection);
  const state = await readPartitionState(inspection.transport, partition);
  if (typeof state === 'string') return yield undefined;
  let read = 0;
  for await (const message of readRange(
    partition,
    { ...ALL_TIME, after: state.acknowledgedUpTo?.(subscription) },
    inspection,
  )) {
    read += 1;
    if (read > size * MAX_READ_PER_WAITING) return yield undefined;
    if (state.isAcknowledged(subscription, message.id) !== true) yield message;
  }
}

async function* readRecent(
  partition: string,
  oldestMs: number | undefined,
  inspection: Inspection,
): AsyncGenerator<ReceivedMessage> {
  if (oldestMs === undefined) return;
  const nowMs = inspection.clock.now();
  let untilMs = Infinity;
  for (const ageMs of PERIOD_AGES_MS) {
    const range: TimeRange = { sinceMs: Math.max(oldestMs, nowMs - ageMs), untilMs, isSample: true };
    yield* readRange(partition, range, inspection);
    if (range.sinceMs === oldestMs) return;
    untilMs = range.sinceMs;
  }
}

/** Exact up to `limit`. Above it, the admin API's count of entries is a lower bound. */
export async function countRetained(
  topic: string,
  limit: number,
  inspection: Inspection,
): Promise<{ readonly count: number; readonly isLowerBound: boolean }> {
  const partitions = await inspection.directory.partitionsOf(topic);
  const total = { count: 0, isLowerBound: false };
  for (const partition of partitions) {
    let count = 0;
    for await (const { id } of readRange(partition, ALL_TIME, inspection)) {
      count += 1;
      if (count * partitions.length <= limit) continue;
      const state = await readPartitionState(inspection.transport, id.topic);
      count = Math.max(count, typeof state === 'string' ? 0 : state.entryCount);
      total.isLowerBound = true;
      break;
    }
    total.count += count;
  }
  return total;
}
