// Large histories and values, on every store.
import { defer, minutes } from 'pulsework';
import { afterEach, expect, vi } from 'vitest';
import { systemEnvironment } from '../../../src/system/environment.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const START = { id: 'a', input: null };
const page = () => 'x'.repeat(100_000);
/** With 4 MB, a worker warns at 250 kB, loads 1 MB and holds 2 MB. */
const setHeap = (bytes: number) => vi.spyOn(systemEnvironment, 'heapLimitBytes').mockReturnValue(bytes);
afterEach(() => void vi.restoreAllMocks());

inVirtualTime(
  'a history that outgrows the heap is blocked, can be terminated, and runs on a larger worker',
  async (fleet) => {
    let pages = 0;
    const job = define('job', async (flow) => {
      for (let n = 0; n < 30; n++) await flow.step('page', () => (pages++, page()));
    });
    const restart = async (heapBytes: number) => {
      await fleet.stopWorkers();
      setHeap(heapBytes);
      const workflows = await fleet.worker([job], NO_SCANS);
      await fleet.advanceBy(1);
      return workflows;
    };
    let workflows = await restart(4e6);
    for (const id of ['a', 'b']) await workflows.start(job, { id, input: null });
    await fleet.advanceBy(1);
    expect(fleet.logs[0]).toContain('workflow history is large');
    workflows = await restart(4e6);
    expect((await workflows.describe(job, 'a'))?.error?.message).toContain('too large for the memory');
    await workflows.terminate(job, 'b');
    await fleet.advanceBy(1);
    expect((await workflows.describe(job, 'b'))?.status).toBe('terminated');
    workflows = await restart(1e9);

    expect((await workflows.describe(job, 'a'))?.status).toBe('completed');
    expect(pages).toBe(30 + 20);
  },
);

for (const load of ['succeeds', 'fails once', 'crashes the worker']) {
  inVirtualTime(`a history above a quarter of the heap, when its load ${load}`, async (fleet) => {
    const job = define('job', async (flow) => {
      for (let n = 0; n < 13; n++) await flow.step('page', page);
      await flow.signal('go');
      await flow.signal('next');
    });
    setHeap(4e6);
    await (await fleet.worker([job])).start(job, START);
    await fleet.advanceBy(1);
    await fleet.stopWorkers();
    const inner = fleet.newStore();
    const omittedBytes = (await inner.open().then(() => inner.read({ name: 'job', id: 'a' }, { maxJournalBytes: 1 })))
      ?.omittedJournalBytes;
    await inner.close();
    const readJob = vi.fn(inner.read.bind(inner));
    if (load === 'fails once') readJob.mockRejectedValueOnce(new Error('connection lost'));
    if (load === 'crashes the worker') readJob.mockReturnValueOnce(new Promise(() => undefined));
    const read: typeof inner.read = (key, limits) =>
      key.name === 'job' ? readJob(key, limits) : inner.read(key, limits);
    await (await fleet.worker([job], { store: storeWith(inner, { read }) })).signal(job, 'a', 'go');
    await fleet.advanceBy(1);
    await Promise.all([fleet.stopWorkers(), fleet.advanceBy(5_000)]);
    const workflows = await fleet.worker([job]);
    await fleet.advanceBy(minutes(1));
    await workflows.signal(job, 'a', 'next');
    await fleet.advanceBy(1);

    // The memory store holds every journal anyway.
    const isBlocked = load === 'crashes the worker' && omittedBytes !== undefined;
    expect((await workflows.describe(job, 'a'))?.status).toBe(isBlocked ? 'blocked' : 'completed');
  });
}

inVirtualTime('flow.shouldContinue() keeps its answers on a worker with another heap', async (fleet) => {
  const job = define('job', async (flow) => {
    let pages = 0;
    for (; !flow.shouldContinue(); pages++) await flow.step('page', page);
    await flow.signal('go');
    return pages;
  });
  setHeap(4e6);
  await (await fleet.worker([job], NO_SCANS)).start(job, START);
  await fleet.advanceBy(1);
  await fleet.stopWorkers();
  setHeap(1e9);
  const workflows = await fleet.worker([job], NO_SCANS);
  await workflows.signal(job, 'a', 'go');
  await fleet.advanceBy(1);

  expect(await workflows.describe(job, 'a')).toMatchObject({ result: 3 });
});

inVirtualTime('signals do not read a large result again', async (fleet) => {
  const job = define('job', async (flow) => [
    await flow.step('page', page),
    await flow.signal('go'),
    await flow.signal('go'),
  ]);
  const inner = fleet.newStore();
  const acquire = vi.fn(inner.acquire.bind(inner));
  const handle = await (
    await fleet.worker([job], { ...NO_SCANS, store: storeWith(inner, { acquire }) })
  ).start(job, START);
  for (let n = 0; n < 2; n++) await fleet.advanceBy(1).then(() => handle.signal('go'));
  await fleet.advanceBy(1);

  expect((await handle.describe())?.status).toBe('completed');
  expect(JSON.stringify(acquire.mock.settledResults)).not.toContain(page());
});

inVirtualTime('a deferred step logs no failure and stores no stack trace', async (fleet) => {
  const job = define('job', (flow) => flow.step('poll', () => defer(minutes(1))));
  const handle = await (await fleet.worker([job], NO_SCANS)).start(job, START);
  await fleet.advanceBy(minutes(3));

  expect(fleet.logs).toEqual([]);
  expect(JSON.stringify(await handle.history())).not.toContain('stack');
  expect(await handle.timeline()).toContain('attempt 2 deferred');
});

inVirtualTime("a child's input and result may be larger than a broker message", async (fleet) => {
  const echo = define('echo', async (_, text) => text);
  const job = define('job', async (flow) => String(await flow.child(echo, 'x'.repeat(5_400_000))).length);
  const handle = await (await fleet.worker([job, echo], NO_SCANS)).start(job, START);
  await fleet.advanceBy(1_000);

  expect(await handle.describe()).toMatchObject({ result: 5_400_000 });
});
