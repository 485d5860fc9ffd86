// Replies and handles belong to one run, although its id is used again.
import { Runtime, defineHandler, poison, seconds, success, topic, type Delivery, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow, stepResult, type IdReusePolicy, type ExtendedHandle } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { performAction } from '../../../src/tools/operations/workflows/actions.js';
import { NO_SCANS, define, publishEvent, withOutage } from '../../support/workflow/fleet-tools.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const settled = <T>(fleet: VirtualFleet, call: Promise<T>): Promise<T> => fleet.during(call, seconds(1));

async function replace(fleet: VirtualFleet, handle: ExtendedHandle): Promise<void> {
  await fleet.advanceBy(100);
  await handle.terminate();
  await fleet.advanceBy(100);
  await handle.delete();
}

for (const [ids, idOf] of [
  ['chosen', (job: string) => job],
  ['generated', () => undefined],
] as const) {
  inVirtualTime(`the child of a deleted workflow does not answer the next one, with ${ids} ids`, async (fleet) => {
    const child = define('child', (flow, job) => flow.sleep('work', seconds(2)).then(() => `done for ${String(job)}`));
    const parent = define('parent', (flow, job) => flow.child(child, job, { id: idOf(job as string) }));
    const workflows = await fleet.worker([parent, child], NO_SCANS);
    await replace(fleet, await workflows.start(parent, { id: '1', input: 'wrong' }));
    const second = await workflows.start(parent, { id: '1', input: 'right' });
    await fleet.advanceBy(seconds(5));

    expect((await second.describe())?.result).toBe('done for right');
  });
}

for (const sender of ['stepResult', 'another language']) {
  inVirtualTime(`a remote reply from ${sender} completes only the run that asked`, async (fleet) => {
    const jobs = topic<string>('jobs');
    const requests = [] as Delivery<string>[];
    const handle = (request: Delivery<string>) => (requests.push(request), success());
    const runtime = await fleet.runtime([defineHandler({ name: 'jobs', source: jobs, subscription: 'jobs', handle })]);
    const order = define('order', (flow, job) => flow.step('work', { topic: jobs, input: job as string }));
    const workflows = await fleet.worker([order], { ...NO_SCANS, runtime });
    await replace(fleet, await workflows.start(order, { id: '1', input: 'wrong' }));
    const second = await workflows.start(order, { id: '1', input: 'right' });
    await fleet.advanceBy(100);
    for (const request of requests) {
      const { run, at, attempt } = JSON.parse(request.properties['pulsework-workflow-step']!) as Record<string, number>;
      const copied = { eventId: `${run}-${at}-${attempt}`, payload: { run, at, attempt, value: request.payload } };
      const reply =
        sender === 'stepResult' ? (stepResult(request, request.payload).messages[0]!.payload as object) : copied;
      expect(run).toBe(run! | 0);
      await settled(fleet, publishEvent(fleet.broker, 'order', { id: '1', kind: 'step-done', ...reply }));
    }

    expect([requests.length, (await second.describe())?.result]).toEqual([2, 'right']);
  });
}

/** Reads one question. The signal `price` then completes, continues or fails the run. */
const quote = (idReuse: IdReusePolicy = 'after-end') => {
  let hasFailed = false;
  return defineWorkflow({
    name: 'quote',
    version: 1,
    input: z.any(),
    idReuse,
    async run(flow, asked): Promise<string> {
      const who = String(asked ?? (await flow.signal('ask')));
      flow.query('who', () => who);
      const price = await flow.signal('price');
      if (price === 'continue') return flow.continueAsNew(who);
      if (price === 'fail') await flow.step('check', () => (hasFailed ? 'ok' : ((hasFailed = true), poison('down'))));
      return `quote for ${who}`;
    },
  });
};

async function startQuotes(fleet: VirtualFleet, idReuse?: IdReusePolicy) {
  const outage = withOutage(fleet.newStore());
  const workflows = await fleet.worker([quote(idReuse)], { store: outage.store });
  return {
    workflows,
    outage,
    start: (who: string) => settled(fleet, workflows.start('quote', { id: 'cart', input: who, eventId: who })),
    ask: (who: string) =>
      settled(
        fleet,
        workflows.signalWithStart('quote', { id: 'cart', input: null, signal: 'ask', payload: who, eventId: who }),
      ),
    price: (price?: string) => settled(fleet, workflows.signal('quote', 'cart', 'price', price)),
  };
}

inVirtualTime('the handle of a signal that was left unread belongs to the run that reads it', async (fleet) => {
  const { ask, price } = await startQuotes(fleet);
  await ask('ann');
  const bob = await ask('bob');
  const cy = await ask('cy');
  const results = [bob, cy].map((handle) => handle.result().catch(codeOf));
  await price();
  await price('continue');
  expect(await settled(fleet, bob.query('who'))).toBe('bob');
  await price();
  await price();

  // Cy's run may take the id before Bob has read his result.
  expect(['quote for bob', 'WORKFLOW_NOT_FOUND']).toContain(await results[0]);
  expect(await results[1]).toBe('quote for cy');
});

inVirtualTime('the handle of a replaced run says so, and other handles follow the id', async (fleet) => {
  const { workflows, start, price } = await startQuotes(fleet);
  const ann = await start('ann');
  await price();
  const bob = await start('bob');
  const calls = [
    () => ann.result(),
    () => ann.cancel(),
    () => ann.terminate(),
    () => ann.signal('price'),
    () => ann.query('who'),
    () => ann.history(),
    () => ann.retry(),
    () => ann.fork({ id: 'copy' }),
    () => ann.events().next(),
    async () => (await start('ann')).result(),
  ];

  for (const call of calls) {
    await expect(call()).rejects.toMatchObject({
      code: 'WORKFLOW_NOT_FOUND',
      message: expect.stringContaining('replaced'),
    });
  }
  expect([await ann.describe(), await ann.delete()]).toEqual([undefined, false]);
  await price();
  expect([await bob.result(), await workflows.handle('quote', 'cart').result()]).toEqual(
    Array(2).fill('quote for bob'),
  );
});

inVirtualTime(
  'a start that joins a run follows its continuation and retry, also when it is repeated',
  async (fleet) => {
    const { start, price } = await startQuotes(fleet);
    await start('first');
    await price();
    const handles = [await start('ann'), await start('bob')];
    await price('continue');
    await price('fail');
    await handles[1]!.retry();
    handles.push(await start('bob'));

    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(Array(3).fill('quote for ann'));
  },
);

inVirtualTime('a start during a store outage does not return the result of the run before it', async (fleet) => {
  const { outage, start, price } = await startQuotes(fleet);
  await start('ann');
  await price();
  outage.isDown = true;
  const bob = await start('bob');
  outage.isDown = false;
  const result = bob.result();
  await price();

  expect(await result).toBe('quote for bob');
});

inVirtualTime('a handle waits for a start that a publish plugin has sent on a detour', async (fleet) => {
  const detours: (() => Promise<void>)[] = [];
  const detour: Plugin = {
    name: 'detour',
    aroundPublish: (request, next) => {
      if (!Buffer.from(request.message.payload ?? []).includes('"bob"')) return next(request);
      detours.push(async () => {
        await fleet.broker.publish(request.topic, request.message);
      });
      return next({ ...request, topic: 'persistent://public/default/detour' });
    },
  };
  const runtime = await Runtime.start({
    transport: embedded({ broker: fleet.broker }),
    handlers: [],
    plugins: [detour],
  });
  const workflows = await fleet.worker([quote()], { runtime });
  const start = (input: string) => settled(fleet, workflows.start('quote', { id: 'cart', input }));
  await settled(fleet, (await start('ann')).signal('price'));
  const bob = await start('bob');
  const result = bob.result();
  await fleet.advanceBy(seconds(1));
  await settled(fleet, detours[0]!());
  await settled(fleet, bob.signal('price'));

  expect(await result).toBe('quote for bob');
  await settled(fleet, runtime.close());
});

inVirtualTime('a completed run whose id cannot be reused answers a later start', async (fleet) => {
  const { start, price } = await startQuotes(fleet, 'after-failure');
  const ann = await start('ann');
  await price();
  expect(await (await start('bob')).result()).toBe('quote for ann');
  const late = [await start('cy'), await start('ann')];
  await ann.delete();
  await start('dee');
  await price();

  for (const handle of late) await expect(handle.result()).rejects.toThrow('replaced');
});

inVirtualTime('a cancellation spares a run that takes the id just before it is stored', async (fleet) => {
  const inner = fleet.newStore();
  const other = await fleet.worker([quote()], NO_SCANS);
  const store = storeWith(inner, {
    async append(key, event, times) {
      if (event.kind === 'cancel') {
        await settled(fleet, other.signal('quote', 'cart', 'price'));
        await other.start('quote', { id: 'cart', input: 'bob' });
      }
      return inner.append(key, event, times);
    },
  });
  const workflows = await fleet.worker([quote()], { ...NO_SCANS, store });
  await (await settled(fleet, workflows.start('quote', { id: 'cart', input: 'ann' }))).cancel();
  await fleet.advanceBy(100);

  expect(await workflows.describe('quote', 'cart')).toMatchObject({ input: 'bob', status: 'running' });
  expect(fleet.logs).toEqual(['workflow event not delivered: its run was replaced']);
});

inVirtualTime("a parent's handle does not reach the next run of its child's id, also after a retry", async (fleet) => {
  let isDown = true;
  const parent = define('parent', async (flow) => {
    const child = await flow.startChild('quote', 'ann', { id: 'cart' });
    await child.signal('price');
    const own = await child.result();
    await flow.step('check', () => (isDown ? poison('down') : undefined));
    await child.signal('price');
    await child.cancel();
    return [child.id, own, await child.result().catch(String)];
  });
  const workflows = await fleet.worker([parent, quote()], NO_SCANS);
  const handle = await settled(fleet, workflows.start(parent, { id: '1', input: null }));
  const bob = await workflows.start('quote', { id: 'cart', input: 'bob' });
  isDown = false;
  await handle.retry();
  await fleet.advanceBy(100);

  expect((await handle.describe())?.result).toEqual(['cart', 'quote for ann', expect.stringContaining('was replaced')]);
  expect((await bob.describe())?.status).toBe('running');
});

for (const kind of ['cancel', 'terminate', 'delete'] as const) {
  inVirtualTime(`an operator's ${kind} spares a run that took the id during the confirmation`, async (fleet) => {
    const { workflows, start, price } = await startQuotes(fleet);
    await start('ann');
    if (kind === 'delete') await price();
    const confirm = async (): Promise<void> => {
      if (kind !== 'delete') await price();
      await start('bob');
      if (kind === 'delete') await price();
    };

    await expect(performAction(workflows, { name: 'quote', id: 'cart' }, { kind }, confirm)).rejects.toThrow(
      'replaced',
    );
    await fleet.advanceBy(100);
    const status = kind === 'delete' ? 'completed' : 'running';
    expect(await workflows.describe('quote', 'cart')).toMatchObject({ input: 'bob', status });
  });
}
