// Pulsar deletes compacted ledgers that a table has not read yet, unless the topic has the retention that the guide sets.
import { Runtime, table, topic } from 'pulsework';
import { diagnose } from 'pulsework/operations';
import { WireClient, wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { deferred } from '../../../src/core/base/waits.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';

/** More than a table prefetches. */
const KEYS = Array.from({ length: 3_000 }, (_, n) => `key-${n}`);
const settings = { managedLedgerMaxEntriesPerLedger: 700, managedLedgerMinLedgerRolloverTimeMinutes: 0 };
const test = testWithBroker({ proxies: 0, settings });

test.for([
  { result: 'gets every key with retention', retentionTimeInMinutes: 60, isSafe: true },
  { result: 'misses keys without retention, as doctor notes', retentionTimeInMinutes: 0, isSafe: false },
])('a table that lags behind a compaction $result', async ({ retentionTimeInMinutes, isSafe }, { broker }) => {
  const pulsar = new SharedPulsar(broker);
  const { admin, serviceUrl } = pulsar;
  const retention = { retentionTimeInMinutes, retentionSizeInMB: isSafe ? -1 : 0 };
  const name = await admin.newTopicWithPolicy('retention', retention);
  const path = `/${name.replace('://', '/')}`;
  await admin.createSubscription(name, '__compaction');
  const resumed = deferred();
  const prices = table(topic(name, { payload: z.number().refine(() => resumed.promise.then(() => true)) }));
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], tables: [prices] });
  onTestFinished(async () => void (await runtime.close()));

  const publisher = await closedAfterTest(new WireClient({ serviceUrl })).publisher(name, { batching: false });
  await Promise.all(KEYS.map((key) => publisher.publish({ key, payload: Buffer.from('1'), properties: {} })));
  await admin.call('PUT', `${path}/compaction`);
  await expect.poll(() => admin.stats(name)).toMatchObject({ subscriptions: { __compaction: { msgBacklog: 0 } } });
  await expect
    .poll(() => admin.trim(name).then(() => admin.call('GET', `${path}/internalStats`)))
    .toHaveProperty('ledgers.length', isSafe ? 5 : 1);
  resumed.resolve();
  await expect.poll(() => prices.get(KEYS.at(-1)!)).toBe(1);

  expect(prices.size === KEYS.length).toBe(isSafe);
  const operator = closedAfterTest(wire({ serviceUrl, adminUrl: broker.adminUrl }));
  const findings = await diagnose({ tables: [prices] }, operator);
  expect(findings.filter(({ message }) => message.includes('can miss updates'))).toMatchObject(
    isSafe ? [] : [{ status: 'ok', message: expect.stringContaining(`set-retention --time 1h --size -1 ${name}`) }],
  );
});
