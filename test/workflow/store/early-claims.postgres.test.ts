// Relays whose rows are claimed by their writes, by their own claims and by each other, while publishes fail.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { FakeClock } from 'pulsework/testing';
import { expect } from 'vitest';
import type { AcquiredWorkflow } from '../../../src/ports/workflow/workflow-store.js';
import {
  createWorkflowWrite,
  startAndAcquireLease,
} from '../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { WorkflowOutboxRelay, type RelayOptions } from '../../../src/workflow/worker/publish/relay.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { scattered } from '../../support/seeded.js';
import { test, type PostgresPlace } from '../../support/servers/postgres/postgres-test.js';
import { eventually } from '../../support/workflow/every-store.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const LEASE_MS = 30_000;

/** Its time stands still, but its turns are real, like the calls of the store. */
class StillClock extends FakeClock {
  override nextTurn(run: () => void): void {
    setImmediate(run);
  }
}

/** Each message is published to the topic `WORKFLOW/NUMBER`. */
async function openOutbox({ pool, schema }: PostgresPlace, publish: RelayOptions['publish']) {
  const clock = new StillClock(0);
  const store = closedAfterTest(postgresWorkflowStore({ pool, schema }));
  await store.open();
  const records = WorkflowRecords.of(store, { clock });
  const senderOf = ({ record, epoch, writeVersion }: AcquiredWorkflow) => {
    let count = 0;
    return async (relay: WorkflowOutboxRelay, losesAnswer = false): Promise<void> => {
      const topic = `${record.id}/${count}`;
      const outgoing = [{ messageId: topic, message: { topic, payload: '', properties: {} } }];
      const write = createWorkflowWrite({ epoch, writeVersion: writeVersion + count++ }, { outgoing });
      const claim = relay.offerClaim(record, outgoing.length);
      const { claimed } = await records.leases.write(record, { ...write, claimOffer: claim?.offer });
      if (claim === undefined) relay.wake();
      else claim.end(losesAnswer ? undefined : claimed);
    };
  };
  return {
    clock,
    newRelay(owner: string): WorkflowOutboxRelay {
      const deps = { records, clock, logger: SILENT_LOGGER, owner, leaseMs: LEASE_MS };
      return closedAfterTest(new WorkflowOutboxRelay({ deps, publish }));
    },
    newSender: async (id: string) => senderOf(await startAndAcquireLease(store, { name: 'sender', id })),
    countRows: async () => (await pool.query(`SELECT FROM ${schema}.workflow_outgoing`)).rowCount,
  };
}

test.for([1, 2, 3, 4])('each message is published once and in order, with seed %i', async (seed, { postgres }) => {
  const random = scattered(seed);
  const published: string[] = [];
  const outbox = await openOutbox(postgres, async ({ topic }) => {
    while (random() < 0.7) await nextTurn();
    if (random() < 0.02) return { kind: 'user-code', topic, error: new Error('a plugin has failed') };
    published.push(topic);
    return undefined;
  });
  const relays = [outbox.newRelay('one'), outbox.newRelay('two')];
  const ids = ['a', 'b', 'c'];
  const numbers = Array.from({ length: 80 }, (_, n) => n);

  await Promise.all(
    ids.map(async (id) => {
      const send = await outbox.newSender(id);
      for (const n of numbers) {
        const relay = relays[Math.floor(n / 10) % relays.length]!;
        if (random() < 0.1) void relay.drain();
        await send(relay, random() < 0.05);
      }
    }),
  );
  await eventually(async () => {
    for (const relay of relays) await relay.drain();
    return outbox.countRows();
  }).toBe(0);

  for (const id of ids) {
    expect(published.filter((topic) => topic.startsWith(id))).toEqual(numbers.map((n) => `${id}/${n}`));
  }
});

test('a relay does not publish the rows of an early claim that has expired and was taken over', async ({
  postgres,
}) => {
  const published: string[] = [];
  const slowBroker = Promise.withResolvers<void>();
  const outbox = await openOutbox(postgres, async ({ topic }) => {
    published.push(topic);
    if (published.length === 1) await slowBroker.promise;
    return undefined;
  });
  const slow = outbox.newRelay('slow');
  const send = await outbox.newSender('a');
  await send(slow);
  await send(slow);

  await outbox.clock.advanceBy(LEASE_MS);
  await outbox.newRelay('other').drain();
  slowBroker.resolve();
  await slow.drain();

  expect(published).toEqual(['a/0', 'a/0', 'a/1']);
});

test('a relay whose writes claim their rows still finds the rows that a stopped worker has left', async ({
  postgres,
}) => {
  const published: string[] = [];
  const outbox = await openOutbox(postgres, async ({ topic }) => void published.push(topic));
  const stopped = outbox.newRelay('stopped');
  stopped.close();
  const busy = outbox.newRelay('busy');
  await busy.drain();
  const sendAndStop = await outbox.newSender('left');
  await sendAndStop(stopped);

  await outbox.clock.advanceBy(1_000);
  const send = await outbox.newSender('own');
  await send(busy);

  await eventually(() => published).toEqual(['own/0', 'left/0']);
});

test('a relay whose publish hangs leaves the rows of other workflows to other workers', async ({ postgres }) => {
  const published: string[] = [];
  const fullTopic = Promise.withResolvers<void>();
  const outbox = await openOutbox(postgres, async ({ topic }) => {
    if (topic === 'hanging/0') await fullTopic.promise;
    published.push(topic);
    return undefined;
  });
  const waiting = outbox.newRelay('waiting');
  const sendHanging = await outbox.newSender('hanging');
  const sendHealthy = await outbox.newSender('healthy');
  await sendHanging(waiting);

  await outbox.clock.advanceBy(1_000);
  await sendHealthy(waiting);
  await outbox.newRelay('other').drain();

  expect(published).toEqual(['healthy/0']);
  fullTopic.resolve();
  await waiting.drain();
  expect(published).toEqual(['healthy/0', 'hanging/0']);
});
