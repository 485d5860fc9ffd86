// A termination with `children` ends no workflow outside the family that it was sent to.
import { PulseworkError, minutes, seconds } from 'pulsework';
import { WorkflowClient, type Workflows } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

/** No worker has the type of these children, so a termination looks for them for ten seconds. */
const withRemoteChildren = main(
  (flow, count: number) =>
    Promise.all(Array.from({ length: count }, (_, n) => flow.child('far', null, { id: `c${n}` }))),
  { idReuse: 'after-end' },
);

it('a termination spares the child of another parent, whose id its own child could not get', async () => {
  const { workflows, start, outcomeOf } = await oneWorker([
    define('order', (flow) => flow.child('parcel', null, { id: 'shared' }).catch(() => flow.signal('never'))),
    define('parcel', (flow) => flow.signal('never')),
  ]);
  for (const id of ['owner', 'late']) await start('order', id);

  expect(await outcomeOf(workflows.terminate('order', 'late', { children: true }), seconds(11))).toBeUndefined();
  expect((await workflows.list({ status: 'running' })).map(({ id }) => id).toSorted()).toEqual(['owner', 'shared']);
});

it.each<[string, (workflows: Workflows) => Promise<unknown>, string | undefined]>([
  ['a new start', (workflows) => workflows.start('main', { id: 'a', input: 1 }), 'running'],
  ['a retry', (workflows) => workflows.retry('main', 'a'), 'running'],
  ['a deletion', (workflows) => workflows.delete('main', 'a'), undefined],
])('%s is unaffected by a termination that still looks for children', async (_, follow, status) => {
  const { workflows, fleet, start, outcomeOf } = await oneWorker([withRemoteChildren]);
  await start('main', 'a', 1);
  await fleet.advanceBy(minutes(5));
  const terminating = workflows.terminate('main', 'a', { children: true }).catch(String);
  await fleet.advanceBy(seconds(1));
  await outcomeOf(follow(workflows), seconds(11));

  expect(await terminating).toContain('children may still run: "far" "c0" is in another store or has not started;');
  expect((await workflows.describe('main', 'a'))?.status).toBe(status);
});

it.each([
  [100, '"c99" is in another store or has not started; repeat'],
  [102, '"c99" is in another store or has not started and 2 more; repeat'],
])('the error for %i children out of reach names the first 100', async (count, text) => {
  const { workflows, start, outcomeOf } = await oneWorker([withRemoteChildren]);
  await start('main', 'a', count);

  expect(await outcomeOf(workflows.terminate('main', 'a', { children: true }), seconds(11))).toContain(text);
});

it('a termination leaves no problem for a detached child in another store', async () => {
  const { workflows, start, outcomeOf } = await oneWorker([
    main((flow) => flow.startChild('far', null).then(() => flow.signal('never'))),
  ]);
  await start('main', 'a');

  expect(await outcomeOf(workflows.terminate('main', 'a', { children: true }), seconds(11))).toBeUndefined();
});

it('a termination with children resolves for a workflow that does not exist', async () => {
  const { workflows, outcomeOf } = await oneWorker([withRemoteChildren]);

  expect(await outcomeOf(workflows.terminate('main', 'none', { children: true }), seconds(1))).toBeUndefined();
});

describe('a termination that no worker applies', () => {
  const PARCEL = { name: 'parcel', id: 'p' };
  const definitions = [
    define('order', (flow) => flow.child('parcel', null, { id: PARCEL.id })),
    define('parcel', (flow) => flow.signal('never')),
  ];

  it.each([
    ['STORE_UNREACHABLE', 'no worker has ended "order" "a" yet, no worker has ended "parcel" "p" yet'],
    ['STORE_FORMAT_UNKNOWN', 'the child cannot be read'],
  ] as const)('stores one event for a child whose status fails with %s, and reports "%s"', async (code, text) => {
    const { fleet, store, start, outcomeOf } = await oneWorker(definitions);
    await start('order', 'a');
    await fleet.stopWorkers();
    const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: definitions });
    const get = store.get.bind(store);
    store.get = (key) =>
      key.name === PARCEL.name ? Promise.reject(new PulseworkError(code, 'the child cannot be read')) : get(key);

    expect(await outcomeOf(client.terminate('order', 'a', { children: true }), seconds(11))).toContain(text);
    expect((await store.inbox(PARCEL, 0)).filter(({ kind }) => kind === 'terminate')).toHaveLength(1);
  });
});
