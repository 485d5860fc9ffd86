// `workflows.wake` on every store, and in a race between two callers.
import { days } from 'pulsework';
import { expect } from 'vitest';
import { eventually, onEveryStore } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';

const START = { start: true } as const;

onEveryStore('a moved start keeps its attributes, and begins when it is woken', async (fleet) => {
  const job = define('job', async (flow) => {
    flow.setAttributes({ stage: 'begun' });
    return flow.now();
  });
  const { workflows } = await fleet.worker([job]);
  const attributes = { shop: 'north' };
  const startAt = new Date(Date.now() + days(1));
  const until = new Date(Date.now() + days(2));
  const handle = await workflows.start(job, { id: 'a', input: null, attributes, startAt });

  await workflows.wake(job, 'a', START, { until });
  expect(await workflows.list({ attributes })).toMatchObject([
    { run: 1, startAtMs: until.getTime(), runStartedMs: until.getTime(), waits: [{ untilMs: until.getTime() }] },
  ]);
  await workflows.wake(job, 'a', START);

  const beganMs = await handle.result();
  expect(await handle.describe()).toMatchObject({
    startAtMs: beganMs,
    attributes: { shop: 'north', stage: 'begun' },
    startWakes: [{ fromMs: startAt.getTime() }, { fromMs: until.getTime(), atMs: beganMs }],
  });
});

onEveryStore('a store that ignores a moved start makes the wake fail', async (fleet) => {
  const job = define('job', async () => null);
  const inner = fleet.newStore();
  const store = storeWith(inner, { write: (key, { movedStart: _movedStart, ...write }) => inner.write(key, write) });
  const { workflows } = await fleet.worker([job], { store });
  await workflows.start(job, { id: 'a', input: null, startAt: new Date(Date.now() + days(1)) });

  await expect(workflows.wake(job, 'a', START)).rejects.toThrow('keeps its start time');
});

onEveryStore('two callers with one eventId wake one round of a loop', async (fleet) => {
  const bills: number[] = [];
  const job = define('job', async (flow) => {
    await flow.sleep('month', days(30));
    await flow.step('bill', () => void bills.push(flow.run));
    return flow.continueAsNew(null);
  });
  const workers = [await fleet.worker([job]), await fleet.worker([job])] as const;
  const handle = await workers[0].workflows.start(job, { id: 'a', input: null });
  const untilSleeping = (run: number) =>
    eventually(() => handle.describe()).toMatchObject({ run, waits: [{ name: 'month' }] });

  for (let run = 1; run <= 5; run++) {
    await untilSleeping(run);
    const calls = workers.map(({ workflows }) => workflows.wake(job, 'a', 'month', { eventId: `round-${run}` }));
    expect((await Promise.all(calls)).toSorted()).toEqual([false, true]);
  }

  await untilSleeping(6);
  expect(bills).toEqual([1, 2, 3, 4, 5]);
});
