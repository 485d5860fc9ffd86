// A termination with `children` ends the attached descendants, and a parent reports a child that completes too late.
import { minutes, seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { WorkflowClient, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { isPostgresRun } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const FAMILY = { a: 'order', crate: 'crate', inner: 'parcel', outer: 'parcel', survey: 'parcel' };
const ENDED = 'terminated terminated terminated terminated running';

function createFamily(more: (flow: ExtendedFlow) => Promise<unknown> = async () => undefined) {
  const did: string[] = [];
  const definitions = [
    define('order', async (flow) => {
      await flow.startChild('parcel', null, { id: 'survey' });
      const children = [flow.child('crate', null, { id: 'crate' }), flow.child('parcel', null, { id: 'outer' })];
      await Promise.all([...children, more(flow)]).catch(() => flow.step('fall back', () => did.push('fall back')));
    }),
    define('crate', (flow) => flow.child('parcel', null, { id: 'inner' })),
    define('parcel', async (flow) => {
      await flow.step('hold', () => 1, { compensate: () => did.push(`release ${flow.id}`) });
      await flow.sleep('wait', minutes(1));
      await flow.step('pack', () => did.push(`pack ${flow.id}`));
    }),
  ];
  return { did, definitions };
}

async function statusesOf(client: WorkflowClient): Promise<string> {
  const records = await Promise.all(Object.entries(FAMILY).map(([id, name]) => client.describe(name, id)));
  return records.map((record) => record?.status).join(' ');
}

async function startFamily(fleet: VirtualFleet, more?: Parameters<typeof createFamily>[0]) {
  const { did, definitions } = createFamily(more);
  const workflows = await fleet.worker(definitions, { scanIntervalMs: seconds(5) });
  await workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  const terminate = async (client: WorkflowClient = workflows) => {
    const call = client.terminate('order', 'a', { children: true }).then(() => 'done', String);
    await fleet.advanceBy(seconds(11));
    return call;
  };
  return { did, definitions, workflows, terminate };
}

inVirtualTime('a termination ends the attached descendants, and a retry runs each of them once', async (fleet) => {
  const { did, workflows, terminate } = await startFamily(fleet);
  expect([await terminate(), await statusesOf(workflows)]).toEqual(['done', ENDED]);
  await fleet.advanceBy(minutes(1));
  expect(did).toEqual(['pack survey']);

  await workflows.retry('order', 'a');
  await fleet.advanceBy(minutes(1));
  expect([did.toSorted(), fleet.logs]).toEqual([['pack inner', 'pack outer', 'pack survey'], []]);
});

inVirtualTime('a plain termination leaves the children running, without a warning', async (fleet) => {
  const { did, workflows } = await startFamily(fleet);
  await workflows.terminate('order', 'a');
  await fleet.advanceBy(seconds(70));

  expect([did.toSorted(), fleet.logs]).toEqual([['pack inner', 'pack outer', 'pack survey'], []]);
});

inVirtualTime('a repeated call ends the descendants that an interrupted one has left', async (fleet) => {
  const { definitions, workflows, terminate } = await startFamily(fleet);
  const inner = fleet.newStore();
  const store = storeWith(inner, {
    append: (key, ...rest) => (key.id === 'outer' ? Promise.reject(new Error('crash')) : inner.append(key, ...rest)),
  });
  const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: definitions });
  expect([await terminate(client), await statusesOf(workflows)]).toEqual([
    expect.stringContaining('crash'),
    'terminated terminated running running running',
  ]);

  expect([await terminate(), await statusesOf(workflows)]).toEqual(['done', ENDED]);
});

inVirtualTime('a termination names the child that it cannot reach, and ends the others', async (fleet) => {
  const { workflows, terminate } = await startFamily(fleet, (flow) => flow.child('invoice', null, { id: 'far' }));

  expect([await terminate(), await statusesOf(workflows)]).toEqual([
    expect.stringContaining('children may still run: "invoice" "far" is in another store or has not started;'),
    ENDED,
  ]);
});

inVirtualTime(
  'without workers, a termination says that it is pending, and the next worker applies it',
  async (fleet) => {
    const { did, definitions, terminate } = await startFamily(fleet);
    await fleet.stopWorkers();
    const runtime = await fleet.runtime();
    const client = await WorkflowClient.connect({ runtime, store: fleet.newStore(), contracts: definitions });
    expect(await terminate(client)).toMatch(/no worker has ended "order" "a" yet.*"parcel" "inner" yet/);
    await fleet.advanceBy(minutes(1));
    await fleet.worker(definitions);
    await fleet.advanceBy(seconds(2));

    expect(did).toEqual(['pack survey']);
  },
);

if (!isPostgresRun()) {
  it.each(['client', 'handle'])('the test kit terminates a family through a %s', async (via) => {
    const test = await testWorkflow(createFamily().definitions);
    const handle = await test.start('order', { id: 'a', input: null });
    await test.settled();
    await (via === 'handle'
      ? handle.terminate({ children: true })
      : test.workflows.terminate('order', 'a', { children: true }));

    expect(await statusesOf(test.workflows)).toBe(ENDED);
    await test.close();
  });
}

/** The child ignores its cancellation for five seconds, and then ships. */
const late = define('late', (flow) =>
  flow.sleep('wait', seconds(20)).catch(() => flow.sleep('ignore', seconds(5)).then(() => flow.step('ship', () => 1))),
);
const offer = (flow: ExtendedFlow, compensate?: () => void) =>
  flow.scope('offer', () => flow.child('late', null, { compensate }), { timeoutMs: seconds(1) }).catch(() => undefined);

for (const [title, run, warnings] of [
  ['that goes on', (flow) => offer(flow).then(() => flow.sleep('rest', seconds(10))), 1],
  ['that has ended', (flow) => offer(flow), 1],
  ['that compensates the child', (flow) => offer(flow, () => undefined), 0],
  [
    'that has detached the child',
    async (flow) => {
      await flow.startChild('late', null);
    },
    0,
  ],
] satisfies [string, (flow: ExtendedFlow) => Promise<unknown>, number][]) {
  inVirtualTime(`a parent ${title} logs ${warnings} warnings when the child completes`, async (fleet) => {
    const workflows = await fleet.worker([define('order', run), late]);
    await workflows.start('order', { id: 'a', input: null });
    await fleet.advanceBy(seconds(21));

    expect((await workflows.list({ status: 'completed' })).length).toBe(2);
    expect(fleet.logs.filter((line) => line.includes('had stopped waiting')).length).toBe(warnings);
  });
}

inVirtualTime('a parent that ends without reading the result of its child warns', async (fleet) => {
  const workflows = await fleet.worker([define('order', (flow) => flow.child('late', null)), late]);
  await workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  await workflows.pause('order', 'a');
  await workflows.cancel('order', 'a');
  await fleet.advanceBy(seconds(20));
  await workflows.unpause('order', 'a');
  await fleet.advanceBy(seconds(1));

  expect(fleet.logs).toEqual([expect.stringContaining('had stopped waiting')]);
});

inVirtualTime('a timed child with a compensation is undone if it completes after the deadline', async (fleet) => {
  const did: string[] = [];
  const order = define('order', async (flow) => {
    const child = () => flow.child('late', null, { compensate: () => did.push('recall') });
    const options = { timeoutMs: seconds(1), graceMs: minutes(1) };
    await flow.scope('offer', child, options).catch(() => flow.step('expire', () => did.push('expire')));
  });
  await (await fleet.worker([order, late])).start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(21));

  expect([did, fleet.logs]).toEqual([['recall', 'expire'], []]);
});
