// What a retry runs again, and what a fork may undo.
import { poison, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define, gate, withCleanup } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const START = { id: 'A', input: null };
/** A step that fails in the first run. */
const call = (flow: ExtendedFlow, name = 'call') =>
  flow.step(name, () => (flow.run === 1 ? poison('fetch failed') : flow.run));

inVirtualTime('a retry runs the step whose error was thrown, although a later error looks the same', async (fleet) => {
  const main = define('main', (flow) =>
    call(flow).catch(async (cause: unknown) => {
      await call(flow).catch(() => undefined);
      throw flow.failure('not charged', { cause });
    }),
  );
  const handle = await (await fleet.worker([main], NO_SCANS)).start(main, START);
  await fleet.advanceBy(100);
  await handle.retry();
  await fleet.advanceBy(100);

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: 2 });
});

inVirtualTime('a retry keeps the updates that were confirmed after the failed step', async (fleet) => {
  const main = defineWorkflow({
    name: 'main',
    version: 1,
    input: z.null(),
    updates: { add: { input: z.number(), result: z.number() } },
    async run(flow) {
      let total = 0;
      flow.onUpdate('add', (amount) => (total += amount));
      await withCleanup(call(flow), () => flow.sleep('cool down', seconds(1)));
      return total;
    },
  });
  const handle = await (await fleet.worker([main], NO_SCANS)).start(main, START);
  await fleet.advanceBy(100);
  expect((await Promise.all([handle.update('add', 5), fleet.advanceBy(seconds(2))]))[0]).toBe(5);
  await handle.retry({ keepFinished: true });
  await fleet.advanceBy(seconds(2));

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: 5 });
});

inVirtualTime('a retry with "from" skips an update whose handler only the failure had registered', async (fleet) => {
  const main = defineWorkflow({
    name: 'main',
    version: 1,
    input: z.null(),
    updates: { abandon: { input: z.null(), result: z.boolean() } },
    run: (flow) =>
      call(flow).catch(async (error: unknown) => {
        let isAbandoned = false;
        flow.onUpdate('abandon', () => (isAbandoned = true));
        await flow.condition('abandoned', () => isAbandoned);
        throw error;
      }),
  });
  const handle = await (await fleet.worker([main], NO_SCANS)).start(main, START);
  await Promise.all([handle.update('abandon', null), fleet.advanceBy(seconds(1))]);
  await handle.retry({ from: 'call' });
  await fleet.advanceBy(100);

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: 2 });
});

for (const heldMs of [seconds(1), seconds(12)]) {
  inVirtualTime(
    `a retried parent gets the result of a child whose first start was ${heldMs} ms late`,
    async (fleet) => {
      const child = define('child', (flow) => flow.step('work', () => fleet.pause(500).then(() => 'done')));
      const parent = define('parent', async (flow) => (await flow.all([flow.child(child, null), call(flow)]))[0]);
      const inner = fleet.newStore();
      const relay = gate();
      const takeOutgoing: WorkflowStore['takeOutgoing'] = (request) =>
        relay.opened.then(() => inner.takeOutgoing(request));
      const workflows = await fleet.worker([parent, child], { ...NO_SCANS, store: storeWith(inner, { takeOutgoing }) });
      const handle = await workflows.start(parent, START);
      await fleet.advanceBy(100);
      const refusal = handle.retry().catch(String);
      await fleet.advanceBy(heldMs);
      relay.open();
      await fleet.advanceBy(seconds(3));
      // After ten seconds, a child that has yet to start looks like a deleted one.
      expect(await refusal).toEqual(heldMs > seconds(10) ? expect.stringContaining('its history is gone') : undefined);
      if (heldMs > seconds(10)) await Promise.all([handle.retry(), fleet.advanceBy(seconds(3))]);

      expect(await handle.describe()).toMatchObject({ status: 'completed', result: 'done' });
    },
  );
}

inVirtualTime('flow.run is 1 in a child that starts over', async (fleet) => {
  const child = define('child', async (flow) => (flow.run === 1 ? flow.continueAsNew(null) : flow.run));
  const parent = define('parent', (flow) =>
    flow.child(child, null, { id: 'C' }).then(async (run) => [run, await call(flow)]),
  );
  const handle = await (await fleet.worker([parent, child], NO_SCANS)).start(parent, START);
  await fleet.advanceBy(100);
  await handle.retry({ from: 'child' });
  await fleet.advanceBy(100);

  expect((await handle.describe())?.result).toEqual([2, 2]);
});

for (const original of ['completed', 'terminated']) {
  inVirtualTime(`a failed fork of a ${original} workflow undoes only the steps that it owns`, async (fleet) => {
    const ledger: string[] = [];
    const order = define('order', async (flow) => {
      for (const name of ['charge', 'ship']) {
        await flow.step(name, () => `${name} ${flow.id}`, { compensate: (done) => void ledger.push(done) });
      }
      await (flow.id === 'A' ? flow.signal('delivered') : flow.step('deliver', () => poison('lost')));
    });
    const handle = await (await fleet.worker([order], NO_SCANS)).start(order, START);
    await fleet.advanceBy(100);
    await (original === 'completed' ? handle.signal('delivered') : handle.terminate());
    await fleet.advanceBy(100);
    const fork = await handle.fork({ id: 'B', from: 'ship' });
    await fleet.advanceBy(100);
    await fork.retry();
    await fleet.advanceBy(100);

    expect([(await handle.describe())?.status, (await fork.describe())?.status]).toEqual([original, 'failed']);
    expect(ledger).toEqual(['ship B', 'ship B']);
  });
}
