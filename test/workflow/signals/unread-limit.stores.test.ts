// A run takes a limited amount of unread signals, and a worker never loads more of them than it can hold.
import { minutes, seconds } from 'pulsework';
import { afterEach, expect, vi } from 'vitest';
import { systemEnvironment } from '../../../src/system/environment.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const MIB = 2 ** 20;
afterEach(() => void vi.restoreAllMocks());

const upload = define('upload', async (flow) => {
  await flow.signal('open');
  for (let pages = 0; ; pages++) {
    if ((await flow.signal('page', { timeoutMs: seconds(1) })) === undefined) return pages;
  }
});

inVirtualTime('a run with 32 MiB of unread signals rejects the next, and can be terminated', async (fleet) => {
  const workflows = await fleet.worker([upload], NO_SCANS);
  await workflows.start(upload, { id: 'a', input: null });
  const store = fleet.newStore();
  await store.open();
  const early = { kind: 'signal', name: 'page', eventId: 'page/large', payload: 'x'.repeat(31.9 * MIB) } as const;
  await store.append({ name: 'upload', id: 'a' }, early, { nowMs: fleet.clock.now(), keepMs: 0 });
  await store.close();
  const send = (payload: string) => workflows.signal(upload, 'a', 'page', payload);
  const rejection = { code: 'ILLEGAL_STATE', message: expect.stringContaining('32 MiB of unread signals') };

  await send('x'.repeat(MIB / 4));
  await expect(send('x'.repeat(MIB / 4))).rejects.toMatchObject(rejection);
  await expect(send('small')).rejects.toMatchObject(rejection);
  await workflows.terminate(upload, 'a');
  await fleet.advanceBy(1);
  expect((await workflows.describe(upload, 'a'))?.status).toBe('terminated');
});

inVirtualTime('a full run takes the signal that it waits for, and then reads the others', async (fleet) => {
  const workflows = await fleet.worker([upload], NO_SCANS);
  await workflows.start(upload, { id: 'a', input: null });
  await fleet.advanceBy(1);
  const send = (name: string, payload: string) => workflows.signal(upload, 'a', name, payload);
  for (let page = 0; page < 3; page++) await send('page', 'x'.repeat(11 * MIB));
  await expect(send('page', 'x'.repeat(MIB / 4))).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });

  await send('open', 'now');
  await fleet.advanceBy(minutes(1));

  expect(await workflows.describe(upload, 'a')).toMatchObject({ status: 'completed', result: 3 });
});

inVirtualTime('signals that outgrow the heap block their run, which a larger worker completes', async (fleet) => {
  const restart = async (heapBytes: number) => {
    await fleet.stopWorkers();
    vi.spyOn(systemEnvironment, 'heapLimitBytes').mockReturnValue(heapBytes);
    const workflows = await fleet.worker([upload], NO_SCANS);
    await fleet.advanceBy(1);
    return workflows;
  };
  let workflows = await restart(1e9);
  for (const id of ['kept', 'dropped']) {
    await workflows.start(upload, { id, input: null });
    for (let page = 0; page < 20; page++) await workflows.signal(upload, id, 'page', 'x'.repeat(50_000));
  }
  // With 4 MB, a worker loads 0.7 MB of events.
  workflows = await restart(4e6);
  for (const id of ['kept', 'dropped']) await workflows.signal(upload, id, 'open', null);
  await fleet.advanceBy(1);
  expect(await workflows.describe(upload, 'kept')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining('raise --max-old-space-size, or terminate the run') },
  });

  await Promise.all([
    workflows.terminate(upload, 'dropped'),
    workflows.signal(upload, 'dropped', 'page', 'last', { requireRunning: false }),
  ]);
  await fleet.advanceBy(1);
  expect((await workflows.history(upload, 'dropped')).record.status).toBe('terminated');
  workflows = await restart(1e9);
  await fleet.advanceBy(minutes(1));

  expect(await workflows.describe(upload, 'kept')).toMatchObject({ status: 'completed', result: 20 });
});
