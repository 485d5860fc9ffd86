// A run whose code kills its workers outside a step is blocked, and is tried again at growing intervals.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { supervisedFleet, type DefinitionsOf } from '../../support/workflow/supervised-fleet.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const REASON = /^3 workers in a row crashed or froze .* deploy corrected code, and resume the workflow$/;
const LOG_LINE = 'workflow is blocked: workers keep crashing or freezing';

const loopAfterTimer: DefinitionsOf = ({ loop }) => [
  define('main', async (flow) => {
    await flow.sleep('wait', seconds(1));
    await loop();
  }),
];

async function withBlockedRun(...args: Parameters<typeof supervisedFleet>) {
  const supervised = await supervisedFleet(...args);
  const handle = await supervised.api.start('main', { id: 'a', input: null });
  await supervised.superviseUntilBlocked();
  return { ...supervised, handle };
}

it.each<{ place: string; before: (flow: ExtendedFlow, input: unknown) => unknown }>([
  { place: 'at its start', before: () => undefined },
  { place: 'after a timer', before: (flow) => flow.sleep('wait', seconds(1)) },
  { place: 'after a signal', before: (flow) => flow.signal('go') },
  { place: 'after a child', before: (flow) => flow.child('child', null) },
  { place: 'in its next run', before: (flow, input) => input === null && flow.continueAsNew('next') },
])('a run that loops $place is blocked after four deaths, and a fix with a resume completes it', async ({ before }) => {
  const { api, deathsMs, fix, supervise, superviseUntilBlocked } = await supervisedFleet(({ loop }) => [
    define('child', (flow) => flow.sleep('wait', seconds(1))),
    define('main', async (flow, input) => {
      await before(flow, input);
      await loop();
    }),
  ]);
  const handle = await api.start('main', { id: 'a', input: null });
  await handle.signal('go', null);

  await superviseUntilBlocked();
  expect(deathsMs).toHaveLength(4);
  expect(await handle.describe()).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringMatching(REASON) },
  });

  fix();
  await handle.resume();
  await supervise(seconds(6));
  expect(await handle.describe()).toMatchObject({ status: 'completed' });
  expect((await handle.describe())?.error).toBeUndefined();
});

it('several looping runs are blocked although they kill each new worker at its start', async () => {
  const count = 5;
  const { api, fleet, reports } = await supervisedFleet(({ loop }) => [
    define('main', async (flow) => {
      await flow.sleep('wait', seconds(60 + 7 * Number(flow.id)));
      await loop();
    }),
  ]);
  await fleet.scale(1);
  for (let id = 0; id < count; id++) await api.start('main', { id: String(id), input: null });

  // Kubernetes restarts a crashing worker after up to five minutes.
  for (let round = 0; round < 36; round++) {
    await fleet.advanceBy(minutes(5));
    for (const worker of fleet.workers) if (!worker.isRunning) await worker.restart().catch(() => undefined);
  }

  const blockedIds = reports.filter(({ status }) => status === 'blocked').map(({ workflow }) => workflow.id);
  expect(new Set(blockedIds).size).toBe(count);
});

it('a run that loops on a result from a pause is blocked', async () => {
  const { api, deathsMs, supervise, superviseUntilBlocked } = await supervisedFleet(({ loop, sleep }) => [
    define('main', async (flow) => {
      await flow.step('load', () => sleep(seconds(5)));
      await loop();
    }),
  ]);
  await api.start('main', { id: 'a', input: null });
  await supervise(seconds(2));
  await api.pause('main', 'a');
  await supervise(seconds(10));

  await api.unpause('main', 'a');
  await superviseUntilBlocked();

  expect(deathsMs).toHaveLength(4);
});

it('a run that begins to loop right after a database outage is still blocked', async () => {
  const { api, deathsMs, fleet, superviseUntilBlocked } = await supervisedFleet(loopAfterTimer);
  await api.start('main', { id: 'a', input: null });
  const endOutage = fleet.isolateDatabase();
  await fleet.advanceBy(seconds(35));
  endOutage();

  await superviseUntilBlocked();

  expect(deathsMs.length).toBeLessThanOrEqual(5);
});

it('a block is logged and reported once, although workers start and signals arrive', async () => {
  const { deathsMs, fleet, handle, reports, supervise } = await withBlockedRun(loopAfterTimer);

  await fleet.restart();
  await handle.signal('go', null);
  await supervise(seconds(10));

  const lines = fleet.logs.filter(({ message }) => message.includes('blocked'));
  const fields = { workflow: 'main', id: 'a', workerDeaths: 3, untilMs: (await handle.describe())?.wakeMs };
  expect(lines).toMatchObject([{ level: 'error', message: expect.stringContaining(LOG_LINE), fields }]);
  expect(reports).toMatchObject([{ status: 'blocked', error: { name: 'WorkflowCrashesWorkers' } }]);
  expect(Object.keys(reports[0]!.error!)).toEqual([]);
  expect(deathsMs).toHaveLength(4);
});

it('the block doubles from ten minutes to an hour, and a fix completes the run at its next retry', async () => {
  const { deathsMs, fix, fleet, handle, supervise } = await withBlockedRun(loopAfterTimer);
  const advanceToRetry = async (): Promise<void> => {
    await fleet.advanceBy((await handle.describe())!.wakeMs! - fleet.clock.now());
    await supervise(seconds(50));
  };

  for (let retry = 0; retry < 5; retry++) await advanceToRetry();
  fix();
  await advanceToRetry();

  const gapsMs = deathsMs.slice(4).map((deathMs, index) => deathMs - deathsMs[index + 3]!);
  expect(gapsMs.map((gapMs) => Math.round(gapMs / minutes(1)))).toEqual([10, 20, 40, 60, 60]);
  expect(await handle.describe()).toMatchObject({ status: 'completed' });
});

it('a resume without a fix costs one worker', async () => {
  const { deathsMs, handle, supervise } = await withBlockedRun(loopAfterTimer);

  await handle.resume();
  await supervise(minutes(2));

  expect(deathsMs).toHaveLength(5);
  expect((await handle.describe())?.error?.message).toMatch(/^4 workers in a row/);
});

describe('a blocked run ends without a fix', () => {
  async function withChargedOrder(options: { readonly timeoutMs?: number } = {}) {
    const refund = vi.fn<() => void>();
    const blocked = await withBlockedRun(({ loop }) => [
      defineWorkflow({
        name: 'main',
        version: 1,
        input: z.null(),
        ...options,
        async run(flow) {
          await flow.step('charge', () => 1, { compensate: refund });
          await flow.sleep('wait', seconds(1));
          await loop();
        },
      }),
    ]);
    return { ...blocked, refund };
  }

  it.each([
    { action: 'cancel', status: 'cancelled', refunds: 1 },
    { action: 'terminate', status: 'terminated', refunds: 0 },
  ] as const)('at once when it is $status', async ({ action, status, refunds }) => {
    const { deathsMs, handle, refund, supervise } = await withChargedOrder();

    await handle[action]();
    await supervise(seconds(6));

    expect(await handle.describe()).toMatchObject({ status });
    expect(refund).toHaveBeenCalledTimes(refunds);
    expect(deathsMs).toHaveLength(4);
  });

  it('at its timeout', async () => {
    const { fleet, handle, refund } = await withChargedOrder({ timeoutMs: minutes(5) });

    await fleet.advanceBy(minutes(5));

    const { status, createdMs, endedMs = Infinity } = (await handle.describe())!;
    expect(status).toBe('cancelled');
    expect(endedMs - createdMs).toBeLessThan(minutes(5) + seconds(6));
    expect(refund).toHaveBeenCalledOnce();
  });
});

it('a patch that comes with the fix leaves the finished turns of a blocked run alone', async () => {
  const audit = vi.fn<() => void>();
  const codeWith =
    (hasPatch: boolean): DefinitionsOf =>
    ({ loop }) => [
      define(
        'main',
        async (flow) => {
          await flow.step('first', () => 1);
          if (hasPatch && flow.patched('after-step')) await flow.step('audit', audit);
          await flow.sleep('short', seconds(1));
          if (hasPatch && flow.patched('after-sleep')) await flow.step('audit', audit);
          await flow.sleep('long', seconds(5));
          if (!hasPatch) await loop();
        },
        { current: ['after-step', 'after-sleep'] },
      ),
    ];
  const { fleet, handle, releaseOf, supervise } = await withBlockedRun(codeWith(false));

  await fleet.deploy(releaseOf(codeWith(true)));
  await handle.resume();
  await supervise(seconds(6));

  expect(await handle.describe()).toMatchObject({ status: 'completed' });
  expect(audit).not.toHaveBeenCalled();
});

it('a query of a blocked run fails with the reason, and kills no worker', async () => {
  const { api, deathsMs, fleet, superviseUntilBlocked } = await supervisedFleet(({ loop }) => [
    define('main', async (flow) => {
      flow.query('state', () => 'waiting');
      await flow.signal('go');
      await loop();
    }),
  ]);
  const handle = await api.start('main', { id: 'a', input: null });
  await handle.signal('go', null);
  await superviseUntilBlocked();

  await expect(fleet.workflows.handle('main', 'a').query('state')).rejects.toThrow(/crashed or froze/);
  expect(deathsMs).toHaveLength(4);
});

it.each([
  { name: 'plain', setting: {} },
  { name: 'encrypted', setting: { workflowCodec: testCodec() } },
])('readers do not see the count of a $name run', async ({ setting }) => {
  const { api, deathsMs, fleet, memory, supervise, superviseUntilBlocked } = await supervisedFleet(
    loopAfterTimer,
    setting,
  );
  const errorsSeen = async () => {
    const handle = fleet.workflows.handle('main', 'a');
    const [listed] = await fleet.workflows.list({ name: 'main' });
    return [(await handle.describe())?.error, listed?.error, (await handle.history()).record.error];
  };
  await api.start('main', { id: 'a', input: null });

  await supervise(minutes(1), () => deathsMs.length === 2);
  expect((await memory.get({ name: 'main', id: 'a' }))?.error).toBeDefined();
  expect(await errorsSeen()).toEqual([undefined, undefined, undefined]);

  await superviseUntilBlocked();
  const reason = { name: 'WorkflowCrashesWorkers', message: expect.stringMatching(REASON) };
  expect(await errorsSeen()).toEqual([reason, reason, reason]);
});

it('a pause of the type stops the retries, and its resume completes the corrected run', async () => {
  const { api, deathsMs, fix, fleet, handle, supervise } = await withBlockedRun(loopAfterTimer);

  await api.pauseType('main');
  await fleet.advanceBy(hours(1));
  expect(deathsMs).toHaveLength(4);
  expect(await handle.describe()).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringMatching(REASON) },
  });

  fix();
  await api.resumeType('main');
  await supervise(seconds(12));
  expect(await handle.describe()).toMatchObject({ status: 'completed' });
});

it('a schedule skips its ticks while its run is blocked, and goes on after the fix', async () => {
  const { api, deathsMs, fix, fleet, superviseUntilBlocked } = await supervisedFleet(loopAfterTimer);
  await api.schedules.set('main', 'each-minute', { everyMs: minutes(1), input: null, overlap: 'skip' });
  await superviseUntilBlocked();
  await fleet.advanceBy(minutes(5));
  expect(await api.list({ name: 'main' })).toMatchObject([{ status: 'blocked' }]);

  fix();
  await fleet.advanceBy(minutes(8));

  const completed = await api.list({ name: 'main', status: 'completed' });
  expect(completed.length).toBeGreaterThan(2);
  expect(deathsMs).toHaveLength(4);
});
