// The start of a child goes through the broker only if the store rejects that one event.
import { PulseworkError, defineHandler, seconds, success, topic } from 'pulsework';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

it.each([
  ['is published if the store rejects only that call', new Error('invalid byte sequence'), ['p']],
  ['stays in the outbox while the store is full', new PulseworkError('STORE_FULL', 'the disk is full'), []],
])('the start of a child %s, and the child runs', async (_, error, expected) => {
  const { fleet, store, workflows, start } = await oneWorker(
    [define('order', (flow) => flow.child('parcel', null, { id: 'p' })), define('parcel', async () => 'sent')],
    { scanIntervalMs: seconds(5), leaseMs: seconds(15) },
  );
  const published: string[] = [];
  const listener = defineHandler({
    name: 'listener',
    source: topic('pulsework-workflow-parcel', { payload: z.object({ kind: z.string(), id: z.string() }) }),
    subscription: 'listener',
    handle({ payload }) {
      if (payload.kind === 'start') published.push(payload.id);
      return success();
    },
  });
  await fleet.runtime([listener]);
  const startParent = store.start.bind(store);
  vi.spyOn(store, 'start').mockImplementationOnce(startParent).mockRejectedValueOnce(error);
  await start('order', 'a');
  await fleet.advanceBy(seconds(40));

  expect([published, (await workflows.describe('order', 'a'))?.result]).toEqual([expected, 'sent']);
});
