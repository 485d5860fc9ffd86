// What `flow.map` knows of its list, and how its items wait out a backoff.
import { hours, minutes, poison, retryAfter, seconds } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import type { FleetRelease } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';
import { define } from '../../support/workflow/fleet-tools.js';

const range = (length: number) => Array.from({ length }, (_, n) => n);
const START = { id: 'a', input: null };

/** The third item waits for an hour. */
const billing = (items: readonly unknown[]) =>
  running(
    define('job', (flow) =>
      flow.map(
        'send',
        items,
        (item, { attempt }) => (item === items[2] && attempt === 1 ? retryAfter(hours(1), 'full') : item),
        { concurrency: 1 },
      ),
    ),
  );

async function deployList(before: readonly unknown[], after: readonly unknown[]) {
  const fleet = await startFleet(billing(before), { workers: 1 });
  await fleet.workflows.start('job', START);
  await fleet.advanceBy(seconds(1));
  const { ok } = await fleet.operate(rehearse, billing(after));
  await fleet.deploy(billing(after));
  await fleet.advanceBy(minutes(61));
  return { fleet, ok, run: await fleet.workflows.describe('job', 'a') };
}

it.each([
  ['shortens a list of objects', range(4).map((n) => ({ n })), range(3).map((n) => ({ n })), '4 items for map "send"'],
  ['changes a finished item', ['a', 'b', 'c'], ['a', 'c', 'b'], 'another item at index 1'],
])('a deploy that %s fails its rehearsal and blocks the run until a rollback', async (_, before, after, reason) => {
  const { fleet, ok, run } = await deployList(before, after);
  expect([ok, run?.status, run?.error?.message]).toEqual([false, 'blocked', expect.stringContaining(reason)]);
  await fleet.deploy(billing(before));
  await fleet.advanceBy(minutes(10));
  expect(await fleet.workflows.handle('job', 'a').result()).toEqual(before);
});

it('a deploy may add items and change unfinished ones', async () => {
  const { run } = await deployList([1, 2, 3, 4], [1, 2, 5, 6, 7]);
  expect(run?.result).toEqual([1, 2, 5, 6, 7]);
});

it.each([
  ['fail', ['ada', 'bob'], 'step "send" failed permanently: no address (item "bob" at index 1)'],
  ['fail', [{}, {}], 'step "send" failed permanently: no address (item at index 1)'],
  ['hold', [7, 8], 'no address (item 8 at index 1)'],
] as const)('with onExhausted: %s, the error names the failed item of %j', async (onExhausted, items, message) => {
  const send = (item: unknown) => (item === items[1] ? Promise.reject(new Error('no address')) : undefined);
  const options = { onExhausted, redelivery: { maxDeliveries: 1 } };
  const fleet = await startFleet(running(define('job', (flow) => flow.map('send', [...items], send, options))));
  const job = await fleet.workflows.start('job', START);
  await fleet.advanceBy(seconds(1));
  const [withoutQuestion] = (await job.describe())?.error?.message.split('. Did step') ?? [];
  expect(withoutQuestion).toBe(message);
});

it.each([
  [1, 1],
  [2, 22],
])('with a concurrency of %i, an outage reaches %i items, which end with their scope', async (concurrency, count) => {
  const calls: number[] = [];
  const send = (n: number) => (calls.push(n), retryAfter(minutes(2), 'away'));
  const job = define('job', async (flow) => {
    const sendAll = () => flow.map('send', range(50), send, { concurrency });
    await flow.scope('all', sendAll, { timeoutMs: minutes(1) }).catch(() => flow.sleep('rest', minutes(5)));
  });
  const fleet = await startFleet(running(job));
  await (await fleet.workflows.start('job', START)).result();
  expect(calls).toEqual(range(count));
});

it.each(range(sampleSize(4, 40)))(
  'items in backoffs keep their results and the concurrency through a restart and retries (seed %i)',
  async (seed) => {
    const random = scattered(seed);
    const concurrency = 2 + (seed % 3);
    const broken = new Set(range(2).map(() => Math.floor(random() * 30)));
    const done: number[] = [];
    const compensate = seed % 2 === 0 ? undefined : (n: number) => done.splice(done.indexOf(n), 1);
    let active = 0;
    let peak = 0;
    const release: FleetRelease = ({ sleep }) => {
      const send = async (n: number) => {
        peak = Math.max(peak, ++active);
        await sleep(Math.ceil(random() * 1_000));
        active -= 1;
        if (random() < 0.3) return retryAfter(Math.ceil(random() * 15_000), 'busy');
        return broken.delete(n) ? poison('no address') : (done.push(n), n);
      };
      return running(define('job', (flow) => flow.map('send', range(30), send, { concurrency, compensate })));
    };
    const fleet = await startFleet(release);
    await fleet.workflows.start('job', START);
    await fleet.advanceBy(seconds(2));
    await fleet.restart({ pauseMs: 500 });
    const job = fleet.workflows.handle('job', 'a');
    do {
      await expect(job.result()).rejects.toThrow('no address');
      await job.retry();
    } while (broken.size > 0);

    expect(await job.result({ timeoutMs: hours(1) })).toEqual(range(30));
    expect([done.toSorted((a, b) => a - b), peak]).toEqual([range(30), concurrency]);
    expect(await job.timeline()).toContain('waits without a slot');
  },
);

it.each([
  ['completes without the failed item', 1, 'completed'],
  ['blocks if that moves a finished item', 3, 'blocked'],
])('a retry with a shorter list %s', async (_, concurrency, status) => {
  const release = (items: number[]) =>
    running(define('job', (flow) => flow.map('send', items, (n) => (n === 1 ? poison('no') : n), { concurrency })));
  const fleet = await startFleet(release(range(9)), { workers: 1 });
  await expect((await fleet.workflows.start('job', START)).result()).rejects.toThrow('index 1');
  await fleet.deploy(release(range(9).toSpliced(1, 1)));
  await fleet.workflows.handle('job', 'a').retry();
  await fleet.advanceBy(seconds(1));
  expect((await fleet.workflows.describe('job', 'a'))?.status).toBe(status);
});

it('a fork keeps the results of items that contain the id of the workflow, and so does its own fork', async () => {
  const job = define('job', async (flow) => {
    const files = await flow.map('render', [`${flow.id}/1.pdf`, `${flow.id}/2.pdf`, 'terms.pdf'], (file) => file);
    return flow.step('send', () => files);
  });
  const { workflows } = await startFleet(running(job));
  const files = await (await workflows.start('job', { id: '1', input: null })).result();
  for (const [original, id] of [
    ['1', '2'],
    ['2', '2-fork'],
  ] as const) {
    const fork = await workflows.fork('job', original, { id, from: 'send' });
    expect(await fork.result({ timeoutMs: minutes(1) })).toEqual(files);
  }
});
