// When messages that hang point to a partial outage. `stories/retries/partial-outages.test.ts` shows the warning.
import { dependencyDown, minutes } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HangingMessages } from '../../../../src/handlers/schedule/hanging-messages.js';
import type { DeliveryRecord } from '../../../../src/handlers/state/delivery-record.js';

const runOf = (originId: string, startedMs: number) =>
  ({ originTopic: 'orders', originId, startedMs, failedOutageProbeCount: 0 }) as DeliveryRecord;

it.each([
  { name: 'waits alone', id: 'd', successAfterMs: minutes(2), isPartial: true },
  { name: 'waits alone', id: 'd', successAfterMs: minutes(2) - 1, isPartial: false },
  { name: 'has paused its handler', id: 'a', successAfterMs: minutes(2), isPartial: false },
])(
  'a message that $name, with a success $successAfterMs ms later, suggests a partial outage: $isPartial',
  ({ id, successAfterMs, isPartial }) => {
    const clock = new FakeClock();
    const nowMs = clock.now();
    const hanging = new HangingMessages(clock);
    hanging.onSuccess(runOf('early', nowMs));
    // The first three messages pause the handler.
    for (const each of ['a', 'b', 'c', 'd']) {
      hanging.outcomeInsteadOfPause(runOf(each, nowMs - 1), dependencyDown('bank'));
    }

    hanging.onSuccess(runOf('late', nowMs + successAfterMs));

    expect(hanging.suggestsPartialOutage(runOf(id, nowMs - 1))).toBe(isPartial);
  },
);
