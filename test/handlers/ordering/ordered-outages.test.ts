// An ordered handler keeps the order of a key without further options: at the start, in an outage and in a redrive.
import { defineHandler, hours, minutes, poison, success, topic, type HandlerOptions, type Outcome } from 'pulsework';
import { DeadLetters, type RedriveOptions } from 'pulsework/operations';
import { testFleet, testRuntime } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

const accounts = topic<string>('accounts');
const SYNC = { name: 'sync', source: accounts, subscription: 'crm', type: 'key-shared' } as const;

function refuse(): never {
  throw new TypeError('fetch failed', { cause: Object.assign(new Error('connect refused'), { code: 'ECONNREFUSED' }) });
}

async function startCrm(failure: () => Outcome, options: HandlerOptions = {}, config = {}) {
  const crm = { isDown: true, applied: [] as string[], attempts: new Set<number>() };
  const handler = defineHandler({
    ...SYNC,
    ordering: 'key',
    ...options,
    handle({ payload, attempt }) {
      crm.attempts.add(attempt);
      if (crm.isDown && payload === 'active') return failure();
      crm.applied.push(payload);
      return success();
    },
  });
  const fleet = closedAfterTest(await testFleet({ handlers: [handler], ...config }, { workers: 1 }));
  for (const status of ['active', 'closed']) await fleet.publish(accounts, status, { key: 'account-7' });
  return { crm, fleet, health: () => fleet.workers[0]?.runtime.health()[0] };
}

it('a Key_Shared handler does not start without "ordering"', async () => {
  const handler = defineHandler({ ...SYNC, handle: () => success() });

  await expect(testRuntime([handler])).rejects.toThrow('type "key-shared" requires "ordering"');
});

describe('an ordered message that fails with a ServiceOutage', () => {
  it.each<HandlerOptions>([{}, { orderedNegativeAck: 'disabled' }, { type: 'failover', ordering: 'partition' }])(
    'waits in plain sight, and keeps its last attempt (%j)',
    async (options) => {
      const { crm, fleet, health } = await startCrm(refuse, options);
      await fleet.advanceBy(hours(1));
      expect([crm.applied, Math.max(...crm.attempts)]).toEqual([[], 9]);
      expect(health()).toMatchObject({ state: 'degraded', reason: expect.stringMatching(/is down.*fetch failed/) });

      crm.isDown = false;
      await fleet.advanceBy(minutes(2));
      expect([crm.applied, fleet.deadLetters(accounts), health()?.state]).toEqual([
        ['active', 'closed'],
        [],
        'running',
      ]);
    },
  );

  it('holds up no other key', async () => {
    const { crm, fleet } = await startCrm(refuse);
    await fleet.advanceBy(minutes(20));
    await fleet.publish(accounts, 'new', { key: 'account-8' });
    await fleet.advanceBy(1_000);

    expect(crm.applied).toEqual(['new']);
  });

  it.each<[string, HandlerOptions, object]>([
    ["the handler's maxDeliveries", { redelivery: { maxDeliveries: 10 } }, {}],
    ["the config's maxDeliveries", {}, { redelivery: { maxDeliveries: 10 } }],
    ['onDeadLetter', { onDeadLetter: 'continue' }, {}],
  ])('becomes a dead letter if %s is set', async (_, options, config) => {
    const { crm, fleet } = await startCrm(refuse, options, config);
    await fleet.advanceBy(minutes(20));

    expect([crm.applied, fleet.deadLetters(accounts).length]).toEqual([['closed'], 1]);
  });
});

it('an ordered message with a bug still becomes a dead letter', async () => {
  const { crm, fleet } = await startCrm(() => JSON.parse('{') as never);
  await fleet.advanceBy(minutes(20));

  expect([crm.applied, fleet.deadLetters(accounts).length]).toEqual([['closed'], 1]);
});

it.each([undefined, 'source'] as const)('a redrive via %s to an ordered handler needs allowReordering', async (via) => {
  const { crm, fleet } = await startCrm(() => poison('unknown account'));
  await fleet.advanceBy(minutes(1));
  crm.isDown = false;
  const redrive = (options: RedriveOptions) =>
    fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive({ via, ...options }));

  const problems = [{ reason: expect.stringContaining('later messages of this key may have run') as string }];
  expect(await redrive({})).toMatchObject({ completed: 0, skipped: 1, problems });
  expect(await redrive({ allowReordering: true })).toMatchObject({ completed: 1, reordered: 1 });
  await fleet.advanceBy(minutes(1));
  expect(crm.applied).toEqual(['closed', 'active']);
});
