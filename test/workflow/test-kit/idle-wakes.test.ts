// When the test kit stops waiting for a workflow that needs a signal. `endless-neighbours.long.test.ts` runs every wake.
import { days, defineHandler, minutes, retryAfter, seconds, topic } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type Workflows } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { OptionChecker } from '../../../src/core/base/options.js';
import { FlowUseTracker } from '../../../src/testing/workflow/flow-use-tracker.js';
import { IdleWakeWatch } from '../../../src/testing/workflow/idle-wakes.js';
import { hasPendingTimer, waitsOnlyForInput } from '../../../src/testing/workflow/pending-work.js';
import { readDefinitions } from '../../../src/workflow/define/workflow-plans.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const loop = (flow: ExtendedFlow, next: unknown) => flow.sleep('rest', minutes(1)).then(() => flow.continueAsNew(next));

const definitions = [
  define('approval', (flow) => flow.signal('paid')),
  define('poller', loop),
  define('counter', (flow, count) => loop(flow, Number(count) + 1)),
  define('sleeper', (flow) => flow.sleep('rest', days(1))),
  define('parent', (flow, child) => flow.child(String(child), null)),
  define('fan', (flow, count) => Promise.all(Array.from({ length: Number(count) }, (_, n) => flow.signal(`s${n}`)))),
  defineWorkflow({
    name: 'timed',
    version: 1,
    input: z.any(),
    timeoutMs: days(1),
    run: (flow) => loop(flow as ExtendedFlow, 0),
  }),
];

async function startWorker() {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  const later = defineHandler({ name: 'h', source: topic('in'), subscription: 's', handle: () => retryAfter(days(1)) });
  const runtime = await fleet.runtime([later]);
  const workflows = await fleet.worker(definitions, { ...NO_SCANS, runtime });
  const start = async (name: string, id: string, input: unknown = 0) => {
    await workflows.start(name, { id, input });
    await fleet.advanceBy(seconds(1));
    return (await store.get({ name, id }))!;
  };
  const declared = readDefinitions(definitions, true, new OptionChecker('test'));
  return { store, fleet, runtime, workflows, start, declared };
}

type Worker = Awaited<ReturnType<typeof startWorker>>;

/** Reports 500 wakes in each minute. @returns the minute in which the kit gives up, and its warnings */
async function watch(prepare: (worker: Worker, testClock: FakeClock) => unknown) {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue().mockClear();
  onTestFinished(() => warn.mockRestore());
  const worker = await startWorker();
  const clock = new FakeClock();
  const { store, fleet, declared: workflows } = worker;
  const record = await worker.start('approval', 'A-1');
  await prepare(worker, clock);
  const flowUses = new FlowUseTracker();
  const wakes = new IdleWakeWatch(record, { clock, store, broker: fleet.broker, workflows, flowUses });
  for (let minute = 1; minute <= 13; minute++) {
    await Promise.all([fleet.advanceBy(minutes(1)), clock.advanceBy(minutes(1))]);
    for (let wake = 0; wake < 500; wake++) {
      if (await wakes.isEndless(record)) return { minute, warnings: warn.mock.calls };
    }
  }
  return { minute: undefined, warnings: warn.mock.calls };
}

const schedule = (workflows: Workflows) => workflows.schedules.set('poller', 's', { everyMs: days(1), input: 0 });

it('the kit warns once, and gives up after 5,000 wakes of a workflow that repeats one run', async () => {
  expect(await watch(({ start }) => start('poller', 'p'))).toEqual({
    minute: 10,
    warnings: [[expect.stringContaining('still waits for signal "paid" after 500 wakes'), 'PulseworkWarning']],
  });
});

it.each<[string, (worker: Worker) => unknown]>([
  ['a loop whose input changes', ({ start }) => start('counter', 'c')],
  ['a workflow that sleeps', ({ start }) => start('sleeper', 's')],
  ['a loop with a timeout', ({ start }) => start('timed', 't')],
  ['a schedule', ({ workflows }) => schedule(workflows)],
  ['a message that waits for a retry', ({ runtime }) => runtime.publisher(topic('in')).publish(1)],
])('the kit keeps waiting beside %s', async (_, prepare) => {
  expect((await watch(prepare)).minute).toBeUndefined();
});

it('the kit gives up only after the last timer of the test', async () => {
  expect((await watch((_, clock) => clock.setTimer(minutes(12), () => undefined))).minute).toBe(13);
});

it('a parent needs input only if its own child does', async () => {
  const { store, start, declared } = await startWorker();
  const parents = [await start('parent', 'a', 'approval'), await start('parent', 'b', 'sleeper')];

  expect(await Promise.all(parents.map((each) => waitsOnlyForInput(store, declared, each)))).toEqual([true, false]);
});

it('a workflow whose list of waits is full may have a timer', async () => {
  const { store, start, declared } = await startWorker();
  const fans = [await start('fan', 'a', 99), await start('fan', 'b', 101)];

  expect(await Promise.all(fans.map((each) => waitsOnlyForInput(store, declared, each)))).toEqual([true, false]);
});

it('a sleep counts as a pending timer until it is due', async () => {
  const { store, start, declared } = await startWorker();
  const dueMs = (await start('sleeper', 's')).waits[0]!.untilMs!;

  expect(await Promise.all([dueMs - 1, dueMs].map((ms) => hasPendingTimer(store, declared, ms)))).toEqual([
    true,
    false,
  ]);
});

it('a parent whose child is in another store may still get its result', async () => {
  const { store, start, declared } = await startWorker();
  const record = await start('parent', 'a', 'approval');

  expect(await waitsOnlyForInput(store, declared, { ...record, id: 'without a child' })).toBe(false);
});
