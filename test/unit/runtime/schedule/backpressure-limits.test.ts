// The limits on messages that wait in memory: which one a paused subscription has reached, and whether one more fits.
import { expect, it } from 'vitest';
import {
  BackpressureLimits,
  type BackpressureLimitsOptions,
} from '../../../../src/runtime/schedule/backpressure-limits.js';

const KEYS = [{ key: 'hot', waiting: 1 }];

it.each([
  { retries: 30_000, queued: 0, retryBytes: 0, queuedBytes: 0, limit: 'maxHeld', keys: [] },
  { retries: 1, queued: 1, retryBytes: 501, queuedBytes: 499, limit: 'maxHeldBytes', keys: [] },
  { retries: 1, queued: 1, retryBytes: 500, queuedBytes: 500, limit: 'maxHeldBytes', keys: KEYS },
  { retries: 20_001, queued: 19_999, retryBytes: 1, queuedBytes: 1, limit: 'unacknowledged', keys: [] },
  { retries: 20_000, queued: 20_000, retryBytes: 1, queuedBytes: 1, limit: 'unacknowledged', keys: KEYS },
])(
  '$retries retries of $retryBytes bytes and $queued queued messages of $queuedBytes bytes reach $limit',
  ({ retries, queued, retryBytes, queuedBytes, limit, keys }) => {
    const limits = new BackpressureLimits({
      plan: { maxHeld: 30_000, maxHeldBytes: 1_000, maxLaneMessages: 30_000 },
      registry: { delayedNackCount: 0 },
      delayedDeliveries: { size: retries, totalPayloadBytes: retryBytes, awaitingDeliverAtCount: 0 },
      keyQueues: { waitingCount: queued, waitingBytes: queuedBytes, nonEmptyQueues: () => [['hot', [{}]]] },
      readyDeliveries: { throttledCount: 0, throttledBytes: 0, throttledQueues: () => [] },
    } as unknown as BackpressureLimitsOptions);

    expect(limits.explain('held-full')).toEqual({ limit, keys });
  },
);

it.each([
  { retries: 0, retryBytes: 0, payloadBytes: 512, hasRoom: true },
  { retries: 0, retryBytes: 0, payloadBytes: 513, hasRoom: false },
  { retries: 1, retryBytes: 256, payloadBytes: 256, hasRoom: true },
  { retries: 1, retryBytes: 256, payloadBytes: 257, hasRoom: false },
  { retries: 3, retryBytes: 3, payloadBytes: 1, hasRoom: true },
  { retries: 4, retryBytes: 4, payloadBytes: 1, hasRoom: false },
])(
  'a message of $payloadBytes bytes beside $retries retries of $retryBytes bytes leaves half of each limit free: $hasRoom',
  ({ retries, retryBytes, payloadBytes, hasRoom }) => {
    const limits = new BackpressureLimits({
      plan: { maxHeld: 8, maxHeldBytes: 1_024, maxLaneMessages: 8 },
      registry: { delayedNackCount: 0 },
      delayedDeliveries: { size: retries, totalPayloadBytes: retryBytes, awaitingDeliverAtCount: 0 },
      readyDeliveries: { throttledCount: 0, throttledBytes: 0 },
    } as unknown as BackpressureLimitsOptions);

    expect(limits.hasSpareRoomFor({ payloadBytes })).toBe(hasRoom);
  },
);
