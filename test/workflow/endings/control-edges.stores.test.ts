// Deletion after termination, a constant `random` option, and workflows that an older worker blocked.
import { Runtime, consoleLogger, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { WorkflowClient } from 'pulsework/workflow';
import { expect } from 'vitest';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const START = { id: 'A', input: null };
const waiting = define('waiting', (flow) => flow.signal('go'));

inVirtualTime('delete() waits until a worker has applied the termination', async (fleet) => {
  const options = { runtime: await fleet.runtime(), store: fleet.newStore(), contracts: [waiting] };
  const handle = await (await WorkflowClient.connect(options)).start(waiting, START);
  await expect(handle.delete()).rejects.toThrow('is running; cancel or terminate it');
  await handle.terminate();
  await Promise.all([
    expect(handle.delete()).rejects.toThrow('no worker has applied its termination yet'),
    fleet.advanceBy(seconds(11)),
  ]);

  const deleted = handle.delete();
  await fleet.advanceBy(100);
  await fleet.worker([waiting]);
  await fleet.advanceBy(seconds(11));
  expect([await deleted, await handle.describe()]).toEqual([true, undefined]);
});

inVirtualTime('a constant random option loses no signal of a worker or a client', async (fleet) => {
  const four = define('four', async (flow) => {
    const items: unknown[] = [];
    while (items.length < 4) items.push(await flow.signal('item'));
    return items;
  });
  const transport = embedded({ broker: fleet.broker });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport, handlers: [], logger, random: () => 0.5 });
  try {
    const worker = await fleet.worker([four], { ...NO_SCANS, runtime });
    const client = await WorkflowClient.connect({ runtime, store: fleet.newStore(), contracts: [four] });
    const handle = await worker.start(four, START);
    for (const [item, sender] of [worker, client, worker, client].entries()) {
      await sender.signal('four', 'A', 'item', item);
    }
    await fleet.advanceBy(100);

    expect((await handle.describe())?.result).toEqual([0, 1, 2, 3]);
  } finally {
    await Promise.all([runtime.close(), fleet.advanceBy(0)]);
  }
});

for (const [reason, message, status] of [
  ['its newer format', 'a newer version of Pulsework wrote this history; upgrade this worker', 'running'],
  ['another reason', 'the code does not match the history', 'blocked'],
] as const) {
  inVirtualTime(`a scan leaves a workflow ${status} that an older worker blocked for ${reason}`, async (fleet) => {
    const store = fleet.newStore();
    const handle = await (await fleet.worker([waiting], { store })).start(waiting, START);
    await fleet.advanceBy(100);
    const key = { name: 'waiting', id: 'A' };
    const nowMs = fleet.clock.now();
    const { epoch, writeVersion } = (await store.acquire(key, { owner: 'older', nowMs, leaseMs: seconds(30) }))!;
    const change = { status: 'blocked', waits: [], error: { name: 'WorkflowError', message } } as const;
    const nothing = { entries: [], consumed: [], outgoing: [] };
    const release = { seen: 0, wakeMs: nowMs + seconds(600) };
    await store.write(key, { epoch, expectedVersion: writeVersion, nowMs, ...nothing, change, release });
    expect((await handle.describe())?.status).toBe('blocked');
    await fleet.advanceBy(seconds(11));

    expect((await handle.describe())?.status).toBe(status);
  });
}
