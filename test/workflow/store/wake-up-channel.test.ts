// How a client wakes a worker through a store with a wake-up channel. `wake-ups.postgres.test.ts` has the real channel.
import { WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';
import { addBuiltInTraits } from '../../support/workflow/store-traits.js';

const job = define('job', (flow) => (flow.query('size', () => 3), flow.signal('go')));

/** The channel takes one second for each wake-up, and reaches no worker. */
async function connect() {
  const worker = await oneWorker([job]);
  const { fleet, store } = worker;
  const handle = await worker.start('job', 'a');
  const fallBacks: ((isLate: boolean) => Promise<void>)[] = [];
  addBuiltInTraits(store, {
    wakeUps: {
      send: (_key, _nowMs, fallBack) => fleet.pause(1_000).then(() => void fallBacks.push(fallBack)),
      expectStart: () => () => undefined,
      receive: () => () => undefined,
    },
  });
  const runtime = await fleet.runtime();
  const client = await WorkflowClient.connect({ runtime, store, contracts: [job] });
  const statusAfter = (ms: number) => fleet.advanceBy(ms).then(async () => (await handle.describe())?.status);
  return { ...worker, runtime, client, fallBacks, statusAfter };
}

it('a wake-up that no worker has taken is repeated through the broker', async () => {
  const { client, fallBacks, statusAfter } = await connect();
  await client.signal('job', 'a', 'go');
  expect(await statusAfter(2_000)).toBe('running');
  await fallBacks[0]!(true);

  expect(await statusAfter(100)).toBe('completed');
});

it('a query wakes its worker through the broker', async () => {
  const { client, outcomeOf, fallBacks } = await connect();

  expect([await outcomeOf(client.query('job', 'a', 'size'), 61_000), fallBacks]).toEqual([3, []]);
});

it('a client that shuts down waits for its wake-ups', async () => {
  const { client, runtime, fallBacks, outcomeOf } = await connect();
  await client.signal('job', 'a', 'go');

  expect(
    await outcomeOf(
      runtime.close().then(() => fallBacks.length),
      2_000,
    ),
  ).toBe(1);
});
