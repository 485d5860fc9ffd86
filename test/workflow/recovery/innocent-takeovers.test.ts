// Runs that lose their workers for other reasons than their own code are not blocked, and cost at most one more write.
import { hours, minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { seeded } from '../../support/seeded.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { supervisedFleet } from '../../support/workflow/supervised-fleet.js';

const idsUpTo = (count: number) => Array.from({ length: count }, (_, index) => String(index));

it('a run inside a step is taken over without a further write', async () => {
  let stepMs = hours(1);
  const { api, fleet, supervise, writes } = await supervisedFleet(({ sleep }) => [
    define('main', (flow) => flow.step('import', () => sleep(stepMs))),
  ]);
  const handle = await api.start('main', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  writes.length = 0;

  stepMs = 100;
  for (const worker of fleet.workers) worker.crash();
  await supervise(minutes(1));

  expect(await handle.describe()).toMatchObject({ status: 'completed' });
  expect(writes.map(({ entries }) => entries[0]?.kind)).toEqual(['attempt', 'completed']);
});

it('a run outside a step is taken over with one further write, whose count the next one removes', async () => {
  const { api, deathsMs, fix, fleet, memory, supervise, writes } = await supervisedFleet(({ loop }) => [
    define('main', async (flow) => {
      await flow.sleep('wait', seconds(1));
      await loop();
      await flow.signal('never');
    }),
  ]);
  await api.start('main', { id: 'a', input: null });
  await supervise(minutes(1), () => deathsMs.length === 1);
  writes.length = 0;

  fix();
  await fleet.advanceBy(minutes(1));

  const [counting, next] = writes;
  expect(writes.filter(({ change }) => 'error' in change && change.error !== undefined)).toEqual([counting]);
  expect(counting?.entries).toEqual([]);
  expect(next?.entries[0]?.kind).toBe('completed');
  expect((await memory.get({ name: 'main', id: 'a' }))?.error).toBeUndefined();
});

it('workers that all die soon after their start block no run', async () => {
  const slowMsByCall = { acquire: seconds(3), renew: 2, write: seconds(20) };
  let isCrashing = false;
  const { api, fleet, reports, supervise, writes } = await supervisedFleet(
    ({ clock, crash }) => {
      if (isCrashing) clock.setTimer(seconds(20), () => void crash());
      return [define('main', (flow) => flow.sleep('wait', seconds(10)))];
    },
    // Each worker dies between a count and the next write.
    { latencyMs: (call) => (isCrashing ? slowMsByCall[call] : 2) },
  );
  for (const id of idsUpTo(5)) await api.start('main', { id, input: null });
  await fleet.advanceBy(seconds(1));

  isCrashing = true;
  // The workers acquire the runs when their timers end, and die before the answers.
  await fleet.advanceBy(seconds(10));
  for (const worker of fleet.workers) worker.crash();
  await supervise(minutes(4));
  expect(writes.some(({ change }) => 'error' in change && change.error?.fields?.['workerDeaths'] === 2)).toBe(true);
  isCrashing = false;
  await supervise(minutes(2));

  expect(reports.filter(({ status }) => status === 'blocked')).toEqual([]);
  expect(await api.list({ status: 'completed' })).toHaveLength(5);
});

it.each([
  { losses: 3, blocks: 0 },
  { losses: 4, blocks: 1 },
])(
  'a run that has lost $losses workers completes although no worker stays up for a lease',
  async ({ losses, blocks }) => {
    let lossesLeft = losses;
    const { api, fleet, reports } = await supervisedFleet(({ crash }) => [
      define('main', async () => {
        if (lossesLeft === 0) return;
        lossesLeft -= 1;
        await crash();
      }),
    ]);
    await fleet.scale(0);
    const handle = await api.start('main', { id: 'a', input: null });

    // A scheduler starts one worker every four minutes.
    for (let round = 0; round < 10; round++) {
      await fleet.scale(1);
      await fleet.advanceBy(seconds(20));
      await fleet.scale(0);
      await fleet.advanceBy(seconds(220));
    }

    expect(await handle.describe()).toMatchObject({ status: 'completed' });
    expect(reports.filter(({ status }) => status === 'blocked')).toHaveLength(blocks);
  },
);

it('a database so slow that leases expire blocks no run', async () => {
  const random = seeded(1);
  let slowMs = 0;
  const { api, fleet, reports } = await supervisedFleet(
    ({ sleep }) => [
      define('main', async (flow, waitMs) => {
        await flow.sleep('wait', Number(waitMs));
        await flow.step('ship', () => sleep(200));
      }),
    ],
    { latencyMs: () => Math.ceil(2 + slowMs * (0.7 + 0.6 * random())) },
  );
  for (const id of idsUpTo(20)) await api.start('main', { id, input: seconds(10 + 2 * Number(id)) });
  await fleet.advanceBy(seconds(5));

  slowMs = seconds(40);
  await fleet.advanceBy(minutes(1));
  slowMs = seconds(20);
  await fleet.advanceBy(minutes(5));
  slowMs = 0;
  await fleet.advanceBy(minutes(10));

  expect(reports.filter(({ status }) => status === 'blocked')).toEqual([]);
  expect(await api.list({ status: 'completed' })).toHaveLength(20);
});

it('a database that keeps failing just before a turn is stored blocks no run', async () => {
  let outagesLeft = 5;
  const failDatabase = (): void => {
    if (outagesLeft === 0) return;
    outagesLeft -= 1;
    fleet.clock.setTimer(seconds(35), fleet.isolateDatabase());
  };
  const { api, fleet, reports } = await supervisedFleet(() => [
    define('main', async (flow) => {
      await flow.sleep('wait', seconds(1));
      failDatabase();
    }),
  ]);
  const handle = await api.start('main', { id: 'a', input: null });

  await fleet.advanceBy(minutes(6));

  expect(reports.filter(({ status }) => status === 'blocked')).toEqual([]);
  expect(await handle.describe()).toMatchObject({ status: 'completed' });
  expect(outagesLeft).toBe(0);
});

it('runs that are taken over together with a looping one are not blocked with it', async () => {
  const { api, fleet, reports, supervise } = await supervisedFleet(
    ({ loop }) => [
      define('main', async (flow, dueMs) => {
        await flow.sleep('wait', new Date(Number(dueMs)));
        if (flow.id === '0') await loop();
      }),
    ],
    { latencyMs: () => 40 },
  );
  const dueMs = fleet.clock.now() + seconds(10);
  for (const id of idsUpTo(30)) await api.start('main', { id, input: dueMs });

  await supervise(minutes(4));

  expect(reports.filter(({ status }) => status === 'blocked')).toMatchObject([{ workflow: { id: '0' } }]);
  expect(await api.list({ status: 'completed' })).toHaveLength(29);
});
