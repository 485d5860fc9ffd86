// Steps that share a limit, on every store.
import { poison, retry, seconds } from 'pulsework';
import { defineWorkflow, stepLimit, type ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { range } from '../../support/workflow/limiter-site.js';
import { MeteredProvider } from '../../support/workflow/metered-provider.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const one = stepLimit('provider', { concurrency: 1 });
const define = (name: string, run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name, version: 1, input: z.null(), run });

inVirtualTime('two workflow types and a map share a concurrency on two workers', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const limit = stepLimit('provider', { concurrency: 3 });
  const single = define('single', (flow) => flow.step('call', () => provider.call(flow.id, 1000), { limit }));
  const many = define('many', (flow) => flow.map('call', range(9), (n) => provider.call(`${n}`, 1000), { limit }));
  const workers = [await fleet.worker([single, many]), await fleet.worker([single, many])];

  for (const n of range(6)) await workers[n % 2]!.start(single, { id: `s${n}`, input: null });
  await workers[0]!.start(many, { id: 'm', input: null });
  await fleet.advanceBy(seconds(30));

  expect(provider.calls).toHaveLength(15);
  expect(provider.peakConcurrency()).toBe(3);
  expect(fleet.logs).toEqual([]);
});

inVirtualTime('each key has its own rate, which counts the beginnings of long attempts', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const limit = stepLimit('provider', { rate: { limit: 2, perMs: seconds(1) } });
  const keys = ['a', 'a', 'a', 'a', 'a', 'b', 'b'];
  const job = define('job', (flow) =>
    flow.map('call', keys, (key) => provider.call(key, seconds(10), key), { limit: (key) => limit.forKey(key) }),
  );
  const startMs = fleet.clock.now();
  await (await fleet.worker([job])).start(job, { id: 'j', input: null });
  await fleet.advanceBy(seconds(15));

  const began = provider.calls.map(({ key, beganMs }) => `${key}${Math.floor((beganMs - startMs) / 1000)}`);
  expect(began.toSorted()).toEqual(['a0', 'a0', 'a1', 'a1', 'a2', 'b0', 'b0']);
});

inVirtualTime('a queued step holds no slot, uses no attempt and does not time out', async (fleet) => {
  const attempts: string[] = [];
  const job = define('job', (flow) =>
    flow.step('call', ({ attempt }) => (attempts.push(`${flow.id}:${attempt}`), fleet.pause(seconds(9))), {
      limit: one,
      timeoutMs: seconds(10),
      redelivery: { maxDeliveries: 1 },
    }),
  );
  const other = define('job-without-limit', (flow) => flow.step('work', () => void attempts.push('other')));
  const workflows = await fleet.worker([job, other], { concurrency: 2, stepConcurrency: 2 });
  for (const id of 'abcd') {
    await workflows.start(job, { id, input: null });
    await fleet.advanceBy(1);
  }
  await workflows.start(other, { id: 'o', input: null });
  await fleet.advanceBy(seconds(40));

  expect(attempts).toEqual(['a:1', 'other', 'b:1', 'c:1', 'd:1']);
  expect(await workflows.list({ status: 'completed' })).toHaveLength(5);
});

inVirtualTime('a long attempt keeps its permit through the audits, also while its run is paused', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const job = define('job', (flow) =>
    flow.step('call', () => provider.call(flow.id, flow.id === 'a' ? seconds(150) : 1), { limit: one }),
  );
  const workflows = await fleet.worker([job]);
  for (const id of 'ab') {
    await workflows.start(job, { id, input: null });
    await fleet.advanceBy(1);
  }
  await fleet.during(workflows.pause(job, 'a'), seconds(160));

  expect(provider.names).toEqual(['a', 'b']);
  expect(provider.peakConcurrency()).toBe(1);
});

inVirtualTime('a permit returns before the backoff, and each attempt asks again', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const job = define('job', (flow) =>
    flow.step(
      'call',
      async ({ attempt }) => {
        await provider.call(`${flow.id}${attempt}`, seconds(1));
        return flow.id === 'a' && attempt === 1 ? retry() : undefined;
      },
      { limit: one, redelivery: { backoff: () => seconds(10) } },
    ),
  );
  const workflows = await fleet.worker([job]);
  await workflows.start(job, { id: 'a', input: null });
  await fleet.advanceBy(1);
  await workflows.start(job, { id: 'b', input: null });
  await fleet.advanceBy(seconds(3));
  expect(provider.names).toEqual(['a1', 'b1']);

  await fleet.advanceBy(seconds(20));
  expect(provider.names).toEqual(['a1', 'b1', 'a2']);
});

inVirtualTime('a compensation waits for the limit of its step, or for its own', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const refunds = stepLimit('refunds', { concurrency: 1 });
  const saga = define('saga', async (flow) => {
    await flow.step('book', () => undefined, { limit: one, compensate: () => provider.call('unbook', 1) });
    const compensate = { run: () => provider.call('refund', 1), limit: refunds };
    await flow.step('charge', () => undefined, { limit: one, compensate });
    await flow.sleep('wait', seconds(1));
    await flow.step('fail', () => poison('no'));
  });
  const hog = define('hog', (flow) => flow.step('call', () => provider.call('hog', seconds(20)), { limit: one }));
  const workflows = await fleet.worker([saga, hog]);
  await workflows.start(saga, { id: 's', input: null });
  await fleet.advanceBy(1);
  await workflows.start(hog, { id: 'h', input: null });
  await fleet.advanceBy(seconds(10));
  expect(provider.names).toEqual(['hog', 'refund']);

  await fleet.advanceBy(seconds(15));
  expect(provider.names).toEqual(['hog', 'refund', 'unbook']);
});

inVirtualTime('a cancellation, a termination and a pause each let the next step go first', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const job = define('job', (flow) =>
    flow.step('call', () => provider.call(flow.id, seconds(5)), { limit: one, compensate: () => undefined }),
  );
  const workflows = await fleet.worker([job]);
  for (const id of ['first', 'cancelled', 'terminated', 'paused', 'last']) {
    await workflows.start(job, { id, input: null });
    await fleet.advanceBy(1);
  }
  await fleet.during(workflows.cancel(job, 'cancelled'), 1);
  await fleet.during(workflows.terminate(job, 'terminated'), 1);
  await fleet.during(workflows.pause(job, 'paused'), 1);
  await fleet.advanceBy(seconds(6));
  expect(provider.names).toEqual(['first', 'last']);
  expect(await workflows.describe(job, 'cancelled')).toMatchObject({ status: 'cancelled' });

  await fleet.during(workflows.unpause(job, 'paused'), seconds(10));
  expect(provider.names).toEqual(['first', 'last', 'paused']);
  expect(provider.peakConcurrency()).toBe(1);
});

inVirtualTime('a cancelled step that must have a result stays in the queue', async (fleet) => {
  const provider = new MeteredProvider(() => fleet.clock);
  const charge = define('charge', (flow) =>
    flow.step(
      'call',
      async ({ attempt }) => {
        await provider.call(`charge ${attempt}`, 1);
        if (attempt === 1) throw new Error('the answer was lost');
      },
      { limit: one, compensate: () => provider.call('refund', 1) },
    ),
  );
  const hog = define('hog', (flow) => flow.step('call', () => provider.call('hog', seconds(20)), { limit: one }));
  const workflows = await fleet.worker([charge, hog]);
  await workflows.start(charge, { id: 'c', input: null });
  await fleet.advanceBy(10);
  await workflows.start(hog, { id: 'h', input: null });
  await fleet.advanceBy(seconds(5));
  await fleet.during(workflows.cancel(charge, 'c'), seconds(25));

  expect(provider.names).toEqual(['charge 1', 'hog', 'charge 2', 'refund']);
  expect(provider.peakConcurrency()).toBe(1);
});
