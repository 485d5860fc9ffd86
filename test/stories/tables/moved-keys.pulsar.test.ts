// A table's key is deleted after added partitions have moved it, as docs/guides/handlers/tables.md describes.
import { Runtime, consoleLogger, table, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { PATIENCE_MS } from '../../support/received.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

const logger = consoleLogger({ level: 'silent' });

test.for([
  { name: 'is gone if deleted in each partition', deletesInEachPartition: true, left: ['jam'] },
  { name: 'stays if deleted in one partition', deletesInEachPartition: false, left: ['jam', 'tea'] },
])('after a compaction, a moved key $name', async ({ deletesInEachPartition, left }, { pulsar }) => {
  const { admin, serviceUrl } = pulsar;
  const name = pulsar.newTopic();
  const pathOf = (each: string) => `/${each.replace('://', '/')}`;
  const start = async (...tables: ReturnType<typeof table>[]) =>
    closedAfterTest(await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], tables, logger }));
  const publish = async (runtime: Runtime, target: string, key: string, value: number | null) =>
    runtime.publisher(topic<number>(target, { tombstones: true })).publish(value, { key });
  await admin.createPartitionedTopic(name, 1);
  await admin.createSubscription(name, '__compaction');
  const before = await start();
  for (const key of ['tea', 'jam']) await publish(before, name, key, 1);
  await admin.call('POST', `${pathOf(name)}/partitions`, 3);
  const partitions = [0, 1, 2].map((number) => `${name}-partition-${number}`);
  const after = await start();

  for (const target of deletesInEachPartition ? partitions : [name]) await publish(after, target, 'tea', null);
  for (const partition of partitions) {
    await admin.call('PUT', `${pathOf(partition)}/compaction`);
    await expect
      .poll(() => admin.call('GET', `${pathOf(partition)}/compaction`), { timeout: PATIENCE_MS })
      .toMatchObject({ status: 'SUCCESS' });
  }

  const prices = table(topic<number>(name));
  await start(prices);
  expect([...prices].map(([key]) => key).toSorted()).toEqual(left);
});
