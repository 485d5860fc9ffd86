// An event that is repeated, or sent to an id without a workflow, harms no later run.
import { Runtime, consoleLogger, hours, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define, publishEvent } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const settled = <T>(fleet: VirtualFleet, call: Promise<T>): Promise<T> => fleet.during(call, seconds(1));

const wait = define('wait', (flow) => flow.signal('go'));
const START = { id: '1', input: null };

/** Like release 1.0.0 and some custom stores, this stores no `startId`. */
function withoutStartIds(inner: WorkflowStore): WorkflowStore {
  return storeWith(inner, {
    start: (key, workflow, nowMs) => inner.start(key, { ...workflow, startId: undefined }, nowMs),
  });
}

for (const [kind, eventId] of [
  ['terminate', 'ticket-1'],
  ['cancel', 'ticket/1'],
] as const) {
  inVirtualTime(`the id of a ${kind} event that release 1.0.0 stored still counts after a retry`, async (fleet) => {
    const store = withoutStartIds(fleet.newStore());
    const workflows = await fleet.worker([wait], { store, scanIntervalMs: seconds(1) });
    const handle = await settled(fleet, workflows.start(wait, START));
    await store.append({ name: 'wait', id: '1' }, { kind, eventId }, { nowMs: 0, keepMs: 0 });
    await fleet.advanceBy(seconds(3));
    await handle.retry();
    await settled(fleet, publishEvent(fleet.broker, 'wait', { id: '1', kind, eventId }));

    expect(await handle.describe()).toMatchObject({ status: 'running', retries: 1 });
  });
}

inVirtualTime('a repeated termination of a run of release 1.0.0 does not reach the next run', async (fleet) => {
  const reusable = defineWorkflow({
    name: 'wait',
    version: 1,
    input: z.null(),
    idReuse: 'after-end',
    run: (flow) => flow.signal('go'),
  });
  const workflows = await fleet.worker([reusable], { ...NO_SCANS, store: withoutStartIds(fleet.newStore()) });
  for (let round = 0; round < 2; round++) {
    await settled(fleet, workflows.start(reusable, START));
    await settled(fleet, publishEvent(fleet.broker, 'wait', { id: '1', kind: 'terminate', eventId: 'ticket-1' }));
  }

  expect(await workflows.describe(reusable, '1')).toMatchObject({ status: 'running', run: 2 });
});

inVirtualTime('a repeated signal with a start counts once on a store that keeps no start ids', async (fleet) => {
  const cart = define('cart', (flow) => flow.all([flow.signal('cart/add'), flow.signal('cart/add')]));
  const workflows = await fleet.worker([cart], { ...NO_SCANS, store: withoutStartIds(fleet.newStore()) });
  for (const item of ['tea', 'tea', 'milk']) {
    await settled(
      fleet,
      workflows.signalWithStart(cart, { ...START, signal: 'cart/add', payload: item, eventId: item }),
    );
  }

  expect((await workflows.describe(cart, '1'))?.result).toEqual(['tea', 'milk']);
});

for (const field of ['requestId', 'callId']) {
  inVirtualTime(`the field "${field}" that another service adds to its events has no meaning`, async (fleet) => {
    const workflows = await fleet.worker([wait], NO_SCANS);
    for (const id of ['1', '2']) {
      await settled(fleet, workflows.start(wait, { id, input: null }));
      await settled(fleet, publishEvent(fleet.broker, 'wait', { id, kind: 'signal', name: 'go', [field]: 'r-7' }));
    }

    expect((await workflows.list()).map(({ status }) => status)).toEqual(['completed', 'completed']);
  });
}

for (const hasPlugin of [false, true]) {
  inVirtualTime(
    `a termination that finds no workflow spares the caller's next start${hasPlugin ? ', with a plugin' : ''}`,
    async (fleet) => {
      const runtime = await Runtime.start({
        transport: embedded({ broker: fleet.broker }),
        handlers: [],
        logger: consoleLogger({ level: 'silent' }),
        plugins: hasPlugin ? [{ name: 'passing', aroundPublish: (request, next) => next(request) }] : [],
      });
      const workflows = await fleet.worker([wait], { ...NO_SCANS, runtime });
      const events = runtime.subscription('pulsework-workflows', 'pulsework-workflow-wait');
      events.pause();
      await settled(fleet, workflows.terminate(wait, '1'));
      await workflows.delete(wait, '1');
      const handle = await settled(fleet, workflows.start(wait, START));
      events.resume();
      await fleet.advanceBy(seconds(1));

      expect((await handle.describe())?.status).toBe('running');
      await settled(fleet, runtime.close());
    },
  );
}

inVirtualTime('a termination reaches a workflow whose start is still on the topic', async (fleet) => {
  const runtime = await fleet.runtime();
  const workflows = await fleet.worker([wait], { ...NO_SCANS, runtime });
  const events = runtime.subscription('pulsework-workflows', 'pulsework-workflow-wait');
  events.pause();
  await settled(fleet, publishEvent(fleet.broker, 'wait', { ...START, kind: 'start' }));
  await settled(fleet, workflows.terminate(wait, '1'));
  await workflows.delete(wait, '1');
  events.resume();
  await fleet.advanceBy(seconds(1));

  expect((await workflows.describe(wait, '1'))?.status).toBe('terminated');
});

inVirtualTime('a worker without the key of a workflow stores its termination', async (fleet) => {
  const runtimeWith = (key: string) =>
    Runtime.start({
      transport: embedded({ broker: fleet.broker }),
      handlers: [],
      logger: consoleLogger({ level: 'silent' }),
      workflowCodec: testCodec(key),
    });
  const first = await runtimeWith('k1');
  const second = await runtimeWith('k2');
  const store = fleet.newStore();
  await settled(fleet, (await fleet.worker([wait], { ...NO_SCANS, runtime: first })).start(wait, START));
  await settled(fleet, first.close());
  await fleet.worker([wait], { ...NO_SCANS, runtime: second, store });
  await settled(fleet, publishEvent(fleet.broker, 'wait', { id: '1', kind: 'terminate' }));

  expect(await store.inbox({ name: 'wait', id: '1' }, 0)).toMatchObject([{ kind: 'terminate' }]);
  await settled(fleet, second.close());
});

inVirtualTime('cancellations of a deleted workflow stop one later run, and only within 24 hours', async (fleet) => {
  const workflows = await fleet.worker([wait], NO_SCANS);
  const handle = workflows.handle(wait, '1');
  const statusAfter = async (call: Promise<unknown>) => {
    await settled(fleet, call);
    return (await handle.describe())?.status;
  };
  const remove = () => settled(fleet, handle.terminate()).then(() => handle.delete());
  await settled(fleet, workflows.start(wait, START));
  await remove();
  await handle.cancel();
  await handle.cancel();

  expect(await statusAfter(workflows.start(wait, START))).toBe('cancelled');
  expect(await statusAfter(handle.retry())).toBe('running');
  await remove();
  expect(await statusAfter(workflows.start(wait, START))).toBe('running');
  await workflows.purge('wait', '1');
  await handle.cancel();
  await fleet.advanceBy(hours(24));
  expect(await statusAfter(workflows.start(wait, START))).toBe('running');
});
