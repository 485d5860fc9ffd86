// The limits on messages that wait in memory: which one a paused subscription has reached, and whether one more fits.
import { defineHandler, success } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { planApplication } from '../../../../src/tools/operations/application-plan.js';
import {
  BackpressureLimits,
  type BackpressureLimitsOptions,
} from '../../../../src/handlers/schedule/backpressure-limits.js';
import { DelayedDeliveries } from '../../../../src/handlers/schedule/delayed-deliveries.js';
import { ReadyDeliveries } from '../../../../src/handlers/schedule/ready-deliveries.js';
import { DeliveryRecord } from '../../../../src/handlers/state/delivery-record.js';
import { NO_FAILURES } from '../../../../src/handlers/state/failure-histories.js';
import { receivedMessage } from '../../../support/fixtures/received-message.js';
import { problemLog } from '../../../support/problem-log.js';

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

function limitsWithRetries(count: number, totalBytes: number): BackpressureLimits {
  const handler = defineHandler({
    name: 'charge',
    source: 'orders',
    subscription: 'billing',
    maxHeld: 8,
    maxHeldBytes: 1_024,
    handle: () => success(),
  });
  const plan = planApplication({ handlers: [handler] }).plans[0]!;
  const clock = new FakeClock();
  const { logger } = problemLog();
  const delayedDeliveries = new DelayedDeliveries(clock, () => undefined);
  for (let n = 0; n < count; n++) {
    const message = receivedMessage({ payload: Buffer.alloc(totalBytes / count) });
    delayedDeliveries.add(new DeliveryRecord(message, NO_FAILURES), clock.now() + 1_000);
  }
  const telemetry = { messageLogger: () => logger };
  return new BackpressureLimits({
    plan,
    registry: { delayedNackCount: 0 },
    delayedDeliveries,
    keyQueues: undefined,
    readyDeliveries: new ReadyDeliveries({ plan, clock, logger, telemetry, onRateLimitTimer: () => undefined }),
    gate: { isDraining: false },
    logger,
  });
}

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
    const limits = limitsWithRetries(retries, retryBytes);

    expect(limits.hasSpareRoomFor({ payloadBytes })).toBe(hasRoom);
  },
);
