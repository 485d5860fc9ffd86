// A retry continues where the earlier run left its signals and children, on every store.
import { poison } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { onEveryStore } from '../../support/workflow/every-store.js';

const define = (name: string, run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name, version: 1, input: z.null(), run });

onEveryStore('a retry receives the signals that the failed run had not read, in order and once', async (fleet) => {
  let isUp = false;
  const main = define('main', async (flow) => {
    await flow.signal('go');
    await flow.step('charge', () => (isUp ? undefined : poison('down')));
    return [await flow.signal('item'), await flow.signal('item'), await flow.signal('item')];
  });
  const { workflows } = await fleet.worker([main]);
  const handle = await workflows.start(main, { id: 'a', input: null });
  await handle.signal('item', new Date(0), { eventId: 'first' });
  await handle.signal('item', 2);
  await handle.signal('go', true);
  await expect(handle.result()).rejects.toThrow('down');
  expect(await handle.timeline()).toMatch(/signal "item" +not read/);
  await handle.retry();
  await expect(handle.result()).rejects.toThrow('down');

  isUp = true;
  await handle.retry();
  await handle.signal('item', 'repeated', { eventId: 'first' });
  await handle.signal('item', 3);

  expect(await handle.result()).toEqual([new Date(0), 2, 3]);
});
