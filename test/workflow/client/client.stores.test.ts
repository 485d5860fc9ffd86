// A client without workflow code controls a separate worker, on every store.
import { Runtime, consoleLogger, hours, poison } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { replayHistory } from 'pulsework/testing';
import { WorkflowClient, defineWorkflow, workflowContract } from 'pulsework/workflow';
import { expect, expectTypeOf, onTestFinished } from 'vitest';
import { z } from 'zod';
import { onEveryStore, type Fleet } from '../../support/workflow/every-store.js';

const cart = workflowContract({
  name: 'cart',
  version: 1,
  input: z.number(),
  result: z.number(),
  signals: { close: z.boolean() },
  updates: { add: { input: z.number(), result: z.number() } },
});

async function shop(fleet: Fleet, setsAttributes = true) {
  const steps: string[] = [];
  const definition = defineWorkflow({
    ...cart,
    async run(flow, initial) {
      let total = initial;
      flow.onUpdate('add', (cents) => (total += cents), { validate: (cents) => cents > 0 });
      const failsOnce = await flow.signal('close');
      if (setsAttributes) flow.setAttributes({ stage: 'closed', draft: undefined });
      await flow.step('reserve', () => steps.push('reserve'), { compensate: () => steps.push('release') });
      await flow.step('charge', () => steps.push('charge'));
      await flow.step('ship', () => (failsOnce && !steps.includes('release') ? poison('closed') : steps.push('ship')));
      return total;
    },
  });
  // Without scans, only the client's wake-up can start the work.
  await fleet.worker([definition], { scanIntervalMs: hours(1) });
  const transport = embedded({ broker: fleet.broker });
  const runtime = await Runtime.start({ transport, handlers: [], logger: consoleLogger({ level: 'silent' }) });
  onTestFinished(async () => {
    await runtime.close();
  });
  const client = await WorkflowClient.connect({ runtime, store: fleet.newStore(), contracts: [cart] });
  return { client, steps, definition };
}

onEveryStore('a client updates, retries and forks a workflow', async (fleet) => {
  const { client, steps, definition } = await shop(fleet);
  const handle = await client.start(cart, { id: 'a', input: 1 });
  expectTypeOf(() => handle.result()).returns.resolves.toEqualTypeOf<number>();
  expect((await handle.update('add', 2, { updateId: 'u' })) satisfies number).toBe(3);
  expect(await handle.update('add', 2, { updateId: 'u' })).toBe(3);
  await expect(handle.update('add', -1)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
  // @ts-expect-error the input is a number
  await expect(handle.update('add', '1')).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
  // @ts-expect-error the payload is a boolean
  await expect(handle.signal('close', 1)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
  await expect(handle.retry()).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  await handle.signal('close', true);
  await expect(handle.result()).rejects.toMatchObject({ code: 'WORKFLOW_FAILED' });
  await expect(handle.update('add', 1)).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });

  await handle.retry({ keepFinished: true });
  expect(await handle.result()).toBe(3);
  await replayHistory(definition, await handle.history());
  const fork = await handle.fork({ id: 'b', from: 'charge' });
  expect(await fork.result()).toBe(3);
  await expect(fork.fork({ id: 'a' })).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });

  expect(steps).toEqual(['reserve', 'charge', 'release', 'reserve', 'ship', 'charge', 'ship']);
});

onEveryStore('a client finds workflows by changed attributes, and deletes them', async (fleet) => {
  const { client } = await shop(fleet);
  const ids = async (filter: object) => (await client.list({ order: 'newest', ...filter })).map(({ id }) => id);
  const closed = { input: 1, attributes: { draft: 'yes' }, signal: 'close', payload: false } as const;
  for (const id of ['a', 'b']) await (await client.signalWithStart(cart, { id, ...closed })).result();
  const open = await client.start(cart, { id: 'c', input: 7, attributes: closed.attributes });

  expect(await ids({ attributes: { stage: 'closed' } })).toEqual(['b', 'a']);
  expect(await ids({ attributes: { draft: 'yes' } })).toEqual(['c']);
  expect(await ids({ after: await open.describe(), limit: 1 })).toEqual(['b']);
  await expect(client.signalWithStart(cart, { id: 'a', ...closed })).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  await expect(open.delete()).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  expect([await client.delete(cart, 'a'), await client.delete(cart, 'a')]).toEqual([true, false]);
  expect(await ids({})).toEqual(['c', 'b']);
  expect(await (await client.signalWithStart(cart, { id: 'c', ...closed })).result()).toBe(7);
});
