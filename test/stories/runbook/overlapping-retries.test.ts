// Two people run the waiting retries of one handler at the same time, on the embedded broker.
import { defineHandler, hours, minutes, retryAfter, success, topic, type Transport } from 'pulsework';
import { Messages, type PulseworkConfig, type RetriesOptions } from 'pulsework/operations';
import { describe, expect, it } from 'vitest';
import type { BrowsingTransport } from '../../../src/ports/backlog-browsing.js';
import { ids, startFleet } from '../support/story.js';

const mails = topic<string>('mails');
const RETRY_TOPIC = 'persistent://public/default/mails-mailer-RETRY';
const MAILS = ids('mail', 30);

async function withWaitingRetries(partitions = 0) {
  const sent: string[] = [];
  const mail = defineHandler({
    name: 'mail',
    source: mails,
    subscription: 'mailer',
    retryTopic: true,
    handle: ({ payload, attempt }) => {
      if (attempt === 1) return retryAfter(hours(1));
      sent.push(payload);
      return success();
    },
  });
  const fleet = await startFleet({ handlers: [] });
  if (partitions > 0) fleet.broker.createPartitionedTopic(RETRY_TOPIC, partitions);
  await fleet.deploy({ handlers: [mail], status: true });
  for (const id of MAILS) await fleet.publish(mails, id, { key: id });
  await fleet.advanceBy(11_000);
  /** Includes the mails that are sent when the original delay ends. */
  const sentInTheEnd = async () => {
    await fleet.advanceBy(hours(2));
    return sent.toSorted();
  };
  return { fleet, sent, sentInTheEnd };
}

function runRetries(config: PulseworkConfig, transport: Transport, options: RetriesOptions = {}) {
  return new Messages({ ...config, transport }).retryNow({ handler: 'mail', ...options });
}

/** Stands for a command that has stalled in the middle of its work. */
function holdLock(transport: Transport) {
  return (transport as BrowsingTransport).exclusiveReader!(RETRY_TOPIC, 'retries-mailer');
}

describe.each([0, 3])('with a retry topic of %i partitions', (partitions) => {
  it('three commands at once run each retry once, and leave no subscription behind', async () => {
    const { fleet, sent, sentInTheEnd } = await withWaitingRetries(partitions);

    const results = await fleet.operate((config, transport) =>
      Promise.all([1, 2, 3].map(() => runRetries(config, transport))),
    );
    await fleet.advanceBy(1_000);

    expect(sent.toSorted()).toEqual(MAILS);
    expect(await sentInTheEnd()).toEqual(MAILS);
    expect(results.map(({ isComplete }) => isComplete)).toEqual([true, true, true]);
    expect(results.reduce((sum, { total }) => sum + total, 0)).toBe(MAILS.length);
    for (const partition of fleet.broker.partitionsOf(RETRY_TOPIC)) {
      expect([...fleet.broker.stats(partition).subscriptions.keys()]).toEqual(['mailer']);
    }
  });

  it('commands for different messages at once all succeed', async () => {
    const { fleet, sent } = await withWaitingRetries(partitions);

    const results = await fleet.operate(async (config, transport) => {
      const { retries } = await new Messages({ ...config, transport }).retries({ limit: 4 });
      return Promise.all(retries.map(({ id }) => runRetries(config, transport, { id })));
    });
    await fleet.advanceBy(1_000);

    expect(results).toMatchObject(Array.from({ length: 4 }, () => ({ total: 1, isComplete: true })));
    expect(new Set(sent).size).toBe(4);
    expect(sent).toHaveLength(4);
  });
});

it("two commands at once run another client's retry once, although only the broker knows when it is due", async () => {
  const { fleet, sent, sentInTheEnd } = await withWaitingRetries();
  await fleet.broker.publish(RETRY_TOPIC, {
    payload: Buffer.from(JSON.stringify('mail-from-java')),
    properties: { REAL_TOPIC: 'persistent://public/default/mails', RECONSUMETIMES: '1' },
    deliverAtMs: fleet.clock.now() + hours(1),
  });
  await fleet.advanceBy(1_000);
  expect(sent).toEqual([]);

  await fleet.operate((config, transport) => Promise.all([1, 2].map(() => runRetries(config, transport))));
  await fleet.advanceBy(1_000);

  expect(sent).toContain('mail-from-java');
  expect(await sentInTheEnd()).toEqual([...MAILS, 'mail-from-java']);
});

it('a command continues after an unload, and copies each retry once', async () => {
  const { fleet, sentInTheEnd } = await withWaitingRetries();
  // The unload would also redeliver the mails that a worker has not acknowledged yet.
  await fleet.scale(0);
  const unloadAfterTen = (count: number): void => {
    if (count === 10) fleet.broker.unload(RETRY_TOPIC);
  };

  const result = await fleet.operate((config, transport) =>
    runRetries(config, transport, { onProgress: unloadAfterTen }),
  );
  await fleet.scale(3);

  expect(result).toMatchObject({ total: MAILS.length, isComplete: true });
  expect(await sentInTheEnd()).toEqual(MAILS);
});

it('a command gives up after ten minutes behind a stalled one, and works once that has ended', async () => {
  const { fleet, sent, sentInTheEnd } = await withWaitingRetries();
  const startMs = fleet.clock.now();

  const blocked = await fleet.operate(async (config, transport) => {
    await holdLock(transport);
    return runRetries(config, transport);
  });

  expect(fleet.clock.now() - startMs).toBeGreaterThanOrEqual(minutes(10));
  expect(blocked).toMatchObject({ total: 0, isComplete: false });
  expect(blocked.notes.join('\n')).toContain(`still holds the retries on ${RETRY_TOPIC}`);
  expect(sent).toEqual([]);
  expect(await fleet.operate(runRetries)).toMatchObject({ total: MAILS.length, isComplete: true, notes: [] });
  expect(await sentInTheEnd()).toEqual(MAILS);
});

it('a command that is stopped while it waits copies nothing, and says why it waited', async () => {
  const { fleet, sent } = await withWaitingRetries();
  const stop = new AbortController();
  fleet.clock.setTimer(30_000, () => stop.abort());

  const result = await fleet.operate(async (config, transport) => {
    await holdLock(transport);
    return runRetries(config, transport, { signal: stop.signal });
  });

  expect(result).toEqual({
    total: 0,
    isComplete: false,
    notes: [expect.stringContaining('Another command'), 'The operation was stopped before its end.'],
  });
  expect(sent).toEqual([]);
});
