// `flow.onSignal` and `flow.handlersFinished`.
import { poison, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS } from '../../support/workflow/fleet-tools.js';
import { startWithLedger } from '../../support/workflow/ledger-workflow.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

inVirtualTime('handlersFinished waits for running handlers and for signals in the inbox', async (fleet) => {
  const { after, handle, result } = await startWithLedger(
    fleet,
    async (flow, work) => {
      await flow.sleep('buffer', 100);
      const items: string[] = [];
      flow.onSignal('add', async (item) => void items.push(await work(String(item), 100)));
      flow.onUpdate('put', async () => void items.push(await work('update', 300)));
      const first = await flow.signal('add');
      await flow.handlersFinished();
      return [first, ...items];
    },
    { updates: { put: { input: z.any() } } },
  );
  for (const item of ['a', 'b', 'c']) await handle.signal('add', item);
  const updated = handle.update('put', null);

  expect(await after(seconds(1))).toEqual(['completed', 'b', 'c', 'update']);
  expect([await result(), await updated]).toEqual([['a', 'b', 'c', 'update'], undefined]);
  expect(await handle.timeline()).toMatch(/signal "add" +received\n/);
  expect(fleet.logs).toEqual([]);
});

inVirtualTime('an error in a signal handler fails the workflow, and a retry replays the signals', async (fleet) => {
  let isDown = true;
  const { after, handle, result } = await startWithLedger(fleet, async (flow, work) => {
    const items: unknown[] = [];
    flow.onSignal('add', async (item) => {
      await flow.step('check', () => fleet.pause(50).then(() => (isDown && item === 'b' ? poison('down') : 1)));
      items.push(item);
    });
    await work('open');
    await flow.condition('three items', () => items.length === 3);
    return items.toSorted((one, other) => String(one).localeCompare(String(other)));
  });
  for (const item of ['a', 'b', 'c']) await handle.signal('add', item);
  expect(await after(200)).toEqual(['failed', 'open', 'undo open']);
  isDown = false;
  await handle.retry({ keepFinished: true });

  expect((await after(200))[0]).toBe('completed');
  expect(await result()).toEqual(['a', 'b', 'c']);
});

inVirtualTime('a run that continues while a signal handler is running is blocked', async (fleet) => {
  const { after, handle } = await startWithLedger(fleet, async (flow, work, input) => {
    flow.onSignal('add', () => work('slow', 200));
    if (input === null) await flow.sleep('pause', 100).then(() => flow.continueAsNew('second'));
  });
  await handle.signal('add');

  expect(await after(300)).toEqual(['blocked', 'slow']);
  expect((await handle.describe())?.error?.message).toContain('await flow.handlersFinished() first');
});

inVirtualTime('a handler that waits for all handlers blocks the workflow', async (fleet) => {
  const { after, handle } = await startWithLedger(fleet, async (flow, work) => {
    flow.onSignal('add', () => work('first').then(() => flow.handlersFinished()));
    await flow.sleep('pause', seconds(1));
  });
  await handle.signal('add');

  expect(await after(100)).toEqual(['blocked', 'first']);
  expect((await handle.describe())?.error?.message).toContain('would wait for itself');
});

inVirtualTime('a signal that arrives during the last write still reaches its handler', async (fleet) => {
  const cart = defineWorkflow({
    name: 'cart',
    version: 1,
    input: z.null(),
    async run(flow) {
      const items: unknown[] = [];
      flow.onSignal('add', (item) => items.push(item));
      await flow.handlersFinished();
      return items;
    },
  });
  const inner = fleet.newStore();
  const late = { kind: 'signal', name: 'add', eventId: 'add/late', payload: 'late' } as const;
  const store = storeWith(inner, {
    async write(key, write) {
      await inner.append(key, late, { nowMs: write.nowMs, keepMs: 0 });
      return inner.write(key, write);
    },
  });
  const handle = await (await fleet.worker([cart], { ...NO_SCANS, store })).start(cart, { id: '1', input: null });
  await fleet.advanceBy(100);

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: ['late'] });
});

inVirtualTime('a timeline and a description tell a condition from a signal', async (fleet) => {
  const { after, handle } = await startWithLedger(fleet, async (flow) => {
    let isPaid = false;
    flow.onSignal('pay', () => void (isPaid = true));
    await flow.condition('paid', () => isPaid);
    await flow.signal('packed');
  });
  await after(100);
  expect((await handle.describe())?.waits).toEqual([{ command: 'signal', name: 'paid', isCondition: true }]);
  expect(await handle.timeline()).toMatch(/ms +condition "paid" +waiting\n +now +waits for condition "paid"$/);

  await handle.signal('pay');
  await after(100);
  expect(await handle.timeline()).toMatch(/condition "paid" +met after 100 ms\n[^]*waits for signal "packed"$/);
});
