// The outbox relay and `doctor` under a real broker's `maxProducersPerTopic`.
import { Runtime, consoleLogger, topic } from 'pulsework';
import { diagnose } from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { systemClock } from '../../../src/system/system-clock.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

test.for([2, 10])('the relay works under a limit of %i producers, and leaves room', async (limit, { pulsar }) => {
  const name = await pulsar.admin.newTopicWithPolicy('maxProducersPerTopic', limit);
  const namespace = name.split('/').slice(2, 4).join('/');
  const debits = topic(name);
  const outbox = memoryOutbox({ clock: systemClock });
  const tx = outbox.begin();
  outbox.add(tx, ...Array.from({ length: 100 }, (_, n) => debits.message(n, { key: `account-${n}` })));
  tx.commit();
  const transport = wire({ serviceUrl: pulsar.serviceUrl, adminUrl: pulsar.address.adminUrl });
  const runtime = await Runtime.start({ transport, handlers: [], outbox, logger: consoleLogger({ level: 'silent' }) });
  onTestFinished(async () => {
    await runtime.close();
  });

  await expect.poll(() => runtime.outboxHealth()?.relayed, { timeout: 100_000 }).toBe(100);
  const publishOther = (): Promise<boolean> =>
    runtime
      .publisher(debits)
      .publish(-1)
      .then(
        () => true,
        () => false,
      );
  await expect.poll(publishOther, { timeout: 20_000 }).toBe(true);
  expect((await pulsar.admin.stats(name)).msgInCounter).toBe(101);
  expect(await diagnose({ namespace, outbox }, transport)).toContainEqual(
    expect.objectContaining({ status: 'warning', message: expect.stringContaining(`limit of ${limit} producers`) }),
  );
});
