// A message's state and a replay through the dashboard on real Pulsar, with and without the admin API.
import { randomUUID } from 'node:crypto';
import { wire } from 'pulsework/wire';
import { describe, expect } from 'vitest';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { WAIT, startOrderService } from '../order-service.js';

/** Enough keys to reach each of three partitions. */
const FINISHED = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Besides the finished orders, `charge` has dead-lettered one and is paused before another, and `audit` retries one. */
async function incident({ admin, serviceUrl }: SharedPulsar, partitions: number, adminUrl: string | undefined) {
  const namespace = `public/repairs-${randomUUID()}`;
  const orders = `persistent://${namespace}/orders`;
  await admin.createNamespace(namespace);
  await admin.call('POST', `/namespaces/${namespace}/retention`, { retentionTimeInMinutes: 60, retentionSizeInMB: 10 });
  if (partitions > 0) await admin.createPartitionedTopic(orders, partitions);
  const service = await startOrderService(wire({ serviceUrl, adminUrl }), { namespace });
  const { call, faults, fateOf, ledger, publish } = service;
  faults.declined.add('declined');
  faults.busy.add('f');
  await publish(...FINISHED, 'declined');
  await expect.poll(() => ledger.mailer, WAIT).toHaveLength(FINISHED.length);
  await expect.poll(() => fateOf('declined', 'charge'), WAIT).toHaveProperty('deadLetterId');
  await call('handler/pause', { handler: 'charge' });
  await publish('waiting');
  for (let index = 0; index < partitions; index++) {
    expect(await admin.stats(`${orders}-partition-${index}`)).not.toMatchObject({ msgInCounter: 0 });
  }
  return service;
}

describe.for([
  { topic: 'a plain topic', partitions: 0 },
  { topic: 'a partitioned topic', partitions: 3 },
])('on $topic', ({ partitions }) => {
  test('with the admin API, a message shows its state, and a replay runs only finished messages', async ({
    pulsar,
  }) => {
    const service = await incident(pulsar, partitions, pulsar.address.adminUrl);
    const { call, expectState, ledger } = service;
    for (const key of FINISHED) await expectState(key, 'charge', 'acknowledged');
    await expectState('f', 'audit', 'retrying');
    await expectState('declined', 'charge', 'dead-lettered');
    await expectState('waiting', 'charge', 'waiting');

    const count = await service.replay({ handler: 'charge', dryRun: true });
    expect(count).toMatchObject({ selected: 6, skipped: 2 });
    expect(ledger.charge.toSorted()).toEqual(FINISHED);
    await call('replay/confirm', { id: count.id });
    expect(await service.endOfReplay()).toMatchObject({ dryRun: false, completed: 6, skipped: 2 });

    service.faults.declined.clear();
    await service.redriveCharge();
    await call('handler/resume', { handler: 'charge' });
    await expectState('declined', 'charge', 'acknowledged');
    await expectState('waiting', 'charge', 'acknowledged');
    expect(ledger.charge.toSorted()).toEqual([...FINISHED, ...FINISHED, 'declined', 'waiting'].toSorted());
  });

  test('without the admin API, no state is guessed, and a replay runs only with "again"', async ({ pulsar }) => {
    const service = await incident(pulsar, partitions, undefined);
    const { call, expectState, fateOf, ledger } = service;
    await expectState('f', 'audit', 'retrying');
    for (const key of ['a', 'waiting']) expect(await fateOf(key, 'charge')).toMatchObject({ state: 'unknown' });
    expect(await call('messages?term=a')).toMatchObject({
      notes: expect.arrayContaining([expect.stringContaining('PULSAR_ADMIN_URL')]),
    });

    for (const dryRun of [true, false]) {
      expect(await service.replay({ handler: 'charge', dryRun })).toMatchObject({
        isComplete: false,
        notes: [expect.stringMatching(/^nothing was replayed.*PULSAR_ADMIN_URL/)],
      });
    }
    expect(ledger.charge.toSorted()).toEqual(FINISHED);

    service.faults.declined.clear();
    await service.redriveCharge();
    expect(await fateOf('declined', 'charge')).toMatchObject({
      state: 'unknown',
      detail: 'last known as dead-lettered: declined',
    });

    const count = await service.replay({ handler: 'charge', key: 'b', again: true, dryRun: true });
    await call('replay/confirm', { id: count.id });
    expect(await service.endOfReplay()).toMatchObject({ dryRun: false, completed: 1 });
    expect(ledger.charge.toSorted()).toEqual([...FINISHED, 'b', 'declined'].toSorted());
  });
});
