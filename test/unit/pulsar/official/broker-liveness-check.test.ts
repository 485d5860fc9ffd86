// When the pulsar-client transport probes its broker, and when silence counts as a stall.
import { expect, it } from 'vitest';
import type { SubscriptionSpec } from '../../../../src/core/message/subscription-spec.js';
import { settlePromises } from '../../../../src/testing/faults/fake-clock.js';
import { BrokerLivenessCheck } from '../../../../src/pulsar/official/broker-liveness-check.js';
import type { OfficialConnection } from '../../../../src/pulsar/official/official-connection.js';

const never = (): Promise<void> => new Promise(() => undefined);

function createCheck() {
  const broker = { probes: 0, stalls: 0, answer: (): Promise<void> => Promise.resolve() };
  const connection = {
    options: {},
    reporter: { stalled: () => (broker.stalls++, () => broker.stalls--) },
    checkPartitionsOf: () => (broker.probes++, broker.answer()),
  };
  const spec = { topics: ['t'], subscription: 's', prefetch: 10 } as unknown as SubscriptionSpec;
  const liveness = new BrokerLivenessCheck(connection as unknown as OfficialConnection, spec);
  const check = async (count: number, { isDisconnected = false, holdsMessages = false } = {}): Promise<void> => {
    for (let done = 0; done < count; done++) {
      liveness.check(isDisconnected, holdsMessages);
      await settlePromises();
    }
  };
  return { broker, liveness, check };
}

it('an idle subscription stops probing after ten checks, and then shares the partition lookup', async () => {
  const { broker, liveness, check } = createCheck();
  await check(10);
  liveness.probeIfIdle();
  expect(broker.probes).toBe(10);

  await check(5);
  expect(broker.probes).toBe(10);

  liveness.probeIfIdle();
  liveness.probeIfIdle();
  expect(broker.probes).toBe(11);
});

it.each([
  ['receives a message', {}, 11],
  ['holds a message', { holdsMessages: true }, 11],
  ['is disconnected', { isDisconnected: true }, 10],
])('an idle subscription probes again after it %s', async (activity, state, probes) => {
  const { broker, liveness, check } = createCheck();
  await check(12);
  broker.probes = 0;
  if (activity === 'receives a message') liveness.recordMessageReceived();
  await check(1, state);
  await check(12);

  expect(broker.probes).toBe(probes);
});

it('an unanswered probe is not repeated, and is no stall while the consumer reports a disconnect', async () => {
  const { broker, check } = createCheck();
  broker.answer = never;
  await check(1);
  await check(2, { isDisconnected: true });
  expect(broker.stalls).toBe(0);

  await check(2);

  expect(broker).toMatchObject({ probes: 1, stalls: 1 });
});

it('a probe that was sent between two checks gets a whole interval for its answer', async () => {
  const { broker, liveness, check } = createCheck();
  await check(11);
  broker.answer = never;
  liveness.probeIfIdle();
  await check(1);
  expect(broker.stalls).toBe(0);

  await check(1);

  expect(broker.stalls).toBe(1);
});

it('an idle subscription repeats a failed probe at each check, until the broker answers', async () => {
  const { broker, liveness, check } = createCheck();
  await check(11);
  broker.answer = () => Promise.reject(new Error('no route'));
  liveness.probeIfIdle();
  await check(3);
  expect(broker.stalls).toBe(1);

  broker.answer = () => Promise.resolve();
  await check(2);

  expect(broker.stalls).toBe(0);
});
