// While workflow code runs, the clock shows `flow.now()`, and a random value, a timer or a `fetch` blocks the run.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Runtime, consoleLogger, minutes } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { replayHistory, testRuntime, testWorkflow } from 'pulsework/testing';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { ClientOnlyWorkflows } from '../../../src/tools/operations/client-only-workflows.js';
import { running, startFleet } from '../../stories/support/story.js';
import { storeWith } from '../../support/workflow/store-with.js';

const job = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => run(flow) });
const START = { id: '1', input: null };
const originalNow = Date.now;

const USES: readonly [string, (flow: ExtendedFlow) => unknown, string][] = [
  ['a stopwatch', () => performance.now(), 'the workflow code called performance.now() (determinism-guard.test.ts:'],
  ['a request', () => fetch('data:,').then(({ ok }) => ok), 'use flow.step() for external calls'],
  ['a random number', () => Math.random(), 'which is not deterministic on replay; use flow.random()'],
  ['a random id', () => randomUUID(), 'use flow.uuid(), or a step if the value must be secret'],
  ['a timer', () => void setTimeout(() => undefined, 1), 'use flow.sleep(); if a logger made the call, use flow.log'],
];

it.each(USES)(
  'using %s in workflow code blocks the workflow before or after a wait, until the call moves into a step',
  async (_, use, says) => {
    const atStart = job(async (flow) => flow.step('work', () => use(flow)));
    const outside = job(async (flow) => {
      use(flow);
      return flow.step('work', () => 1);
    });
    const behind = job(async (flow) => {
      await flow.sleep('nap', minutes(1));
      use(flow);
      return flow.step('work', () => 1);
    });
    const corrected = job(async (flow) => {
      await flow.sleep('nap', minutes(1));
      return flow.step('work', () => use(flow));
    });
    const blocked = {
      status: 'blocked',
      error: { code: 'WORKFLOW_DIVERGED', message: expect.stringContaining(says) as string },
    };
    for (const wrong of [outside, behind]) {
      await using test = await testWorkflow(wrong);
      await test.start(wrong, START);
      await test.advanceBy(minutes(2));

      expect(await test.describe(wrong, '1')).toMatchObject(blocked);
      expect(test.steps).toEqual([]);
      await test.restart([wrong === outside ? atStart : corrected]);
      expect(await test.ended(wrong, '1')).toMatchObject({ status: 'completed' });
    }
    await using right = await testWorkflow(atStart);
    await right.start(atStart, START);
    expect(await right.ended(atStart, '1')).toMatchObject({ status: 'completed' });
  },
);

it('the clock shows flow.now() in the method and in a signal handler, and a query sees the same values', async () => {
  const stamped = job(async (flow) => {
    const times = [Date.now()];
    flow.query('times', () => times);
    flow.onSignal('stamp', () => times.push(new Date().getTime()));
    await flow.sleep('nap', minutes(10));
    return times;
  });
  const fleet = await startFleet(running(stamped), { workers: 1 });
  const startMs = fleet.clock.now();
  await fleet.workflows.start(stamped, START);
  await fleet.advanceBy(minutes(1));
  await fleet.workflows.signal(stamped, '1', 'stamp', null);
  await fleet.restart();

  const times = [startMs, startMs + minutes(1)];
  expect(await fleet.workflows.query(stamped, '1', 'times')).toEqual(times);
  expect(await fleet.workflows.handle(stamped, '1').result()).toEqual(times);
});

it('a query of a process that runs no workflow sees the times of the run', async () => {
  const stamped = job(async (flow) => {
    const startMs = Date.now();
    flow.query('start', () => startMs);
    await flow.signal('never');
  });
  const store = memoryWorkflowStore();
  const shared = storeWith(store, { name: 'shared', close: async () => undefined });
  await using kit = await testRuntime({ ...running(stamped), workflowStore: shared });
  await kit.workflows.start(stamped, START);
  await kit.settled();
  const startMs = kit.clock.now();
  await kit.close();

  const runtime = await Runtime.start({
    transport: embedded(),
    handlers: [],
    logger: consoleLogger({ level: 'silent' }),
  });
  onTestFinished(() => runtime.close().then(() => undefined));
  const client = await ClientOnlyWorkflows.open({ runtime, store: shared, definitions: [stamped] });

  expect(await client.query(stamped, '1', 'start')).toBe(startMs);
  expect(Date.now).toBe(originalNow);
});

it("a step's listener can use fetch when the workflow is cancelled", async () => {
  const requests: Promise<string>[] = [];
  const upload = job((flow) =>
    flow.step('upload', () => {
      flow.cancelled.addEventListener('abort', () =>
        requests.push(fetch('data:,stop').then((answer) => answer.text())),
      );
      return once(flow.cancelled, 'abort').then(() => 'stopped');
    }),
  );
  await using test = await testWorkflow(upload);
  await test.start(upload, START);
  await test.cancel(upload, '1');

  expect(await test.ended(upload, '1')).toMatchObject({ status: 'cancelled' });
  expect(await Promise.all(requests)).toEqual(['stop']);
});

it.each(['cancellation', 'signal'])(
  "a step's abort listener can use fetch after an await, upon a %s",
  async (cause) => {
    const answers: string[] = [];
    const tellProvider = async (): Promise<void> => {
      const token = await Promise.resolve('cached');
      const answer = await fetch(`data:,stop ${token}`);
      answers.push(await answer.text());
    };
    const upload = job((flow) => {
      const controller = new AbortController();
      flow.onSignal('stop', () => controller.abort());
      return flow.step('upload', () => {
        const stopped = AbortSignal.any([flow.cancelled, controller.signal]);
        if (stopped.aborted) return 'stopped';
        stopped.addEventListener('abort', () => void tellProvider());
        return once(stopped, 'abort').then(() => 'stopped');
      });
    });
    await using test = await testWorkflow(upload);
    await test.start(upload, START);

    await (cause === 'signal' ? test.signal(upload, '1', 'stop', null) : test.cancel(upload, '1'));

    await expect.poll(() => answers).toEqual(['stop cached']);
  },
);

it('code that follows an abort, and a listener that has awaited flow, still see the time of the workflow', async () => {
  const timed = job(async (flow) => {
    const controller = new AbortController();
    const afterSleep = Promise.withResolvers<number>();
    const readLater = async (): Promise<void> => {
      await flow.sleep('rest', minutes(1));
      afterSleep.resolve(Date.now());
    };
    controller.signal.addEventListener('abort', () => void readLater());
    const afterAbort = once(controller.signal, 'abort').then(() => Date.now());
    const startMs = flow.now();
    controller.abort();
    return [Date.now(), await afterAbort, await afterSleep.promise].map((ms) => ms - startMs);
  });
  await using test = await testWorkflow(timed);
  await test.start(timed, START);

  expect(await test.result(timed, '1')).toEqual([0, 0, minutes(1)]);
});

it('the determinism guard allows Date.now() and Math.random() in steps, compensations and queries', async () => {
  const free = job(async (flow) => {
    flow.query('now', () => Date.now());
    await flow.step('charge', async () => (await Promise.resolve(), Date.now()), {
      compensate: () => void Math.random(),
    });
    throw flow.failure('as it was to be');
  });
  await using test = await testWorkflow(free);
  await test.start(free, START);

  expect(await test.ended(free, '1')).toMatchObject({ status: 'failed', error: { message: 'as it was to be' } });
  expect(test.steps).toEqual(['charge', 'undo charge']);
  expect(await test.query(free, '1', 'now')).toBeGreaterThan(0);
});

it('replayHistory detects Math.random() even when it does not change the journal', async () => {
  const right = job((flow) => flow.step('work', () => 1));
  const wrong = job((flow) => (Math.random(), flow.step('work', () => 1)));
  await using test = await testWorkflow(right);
  await test.start(right, START);
  const history = await test.history(right, '1');

  await expect(replayHistory(wrong, history)).rejects.toThrow(/the workflow code called Math\.random\(\)/);
});

it('the determinism guard can be turned off, and restores the globals after a kill or close', async () => {
  const wrong = job(async () => Math.random());
  const free = await testWorkflow(wrong, { determinismGuard: 'off' });
  await free.start(wrong, START);
  expect(await free.ended(wrong, '1')).toMatchObject({ status: 'completed' });
  await free.close();
  const test = await testWorkflow(wrong);
  expect(Date.now).not.toBe(originalNow);
  test.kill();
  expect(Date.now).toBe(originalNow);
  await test.restart();
  await test.close();

  expect(Date.now).toBe(originalNow);
});

async function ended(
  run: (flow: ExtendedFlow) => Promise<unknown>,
  determinismGuard: WorkflowsOptions['determinismGuard'],
): Promise<readonly string[]> {
  const lines: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => lines.push(line) });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger });
  const definitions = [job(run)];
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions, determinismGuard });
  for (const id of ['1', '2']) await (await workflows.start('job', { id, input: null })).result();
  await runtime.close();
  return lines;
}

it('a worker blocks by default, and in warn mode warns once per call site and keeps the clock', async () => {
  const run = async (flow: ExtendedFlow): Promise<unknown> => {
    for (let count = 0; count < 2; count++) Math.random();
    if (Date.now() !== flow.now()) throw flow.failure('the clock shows another time');
    return flow.step('work', () => 1);
  };
  await using kit = await testRuntime(running(job(run)));
  const handle = await kit.workflows.start('job', START);
  await kit.settled();
  expect(await handle.describe()).toMatchObject({ status: 'blocked' });
  await kit.close();

  expect(await ended(run, 'warn')).toEqual([
    expect.stringContaining('the workflow code called Math.random() (determinism-guard.test.ts:') as string,
  ]);
  expect(Date.now).toBe(originalNow);
});

it('a failed start restores the globals that the determinism guard patched', async () => {
  const runtime = await Runtime.start({
    transport: embedded(),
    handlers: [],
    logger: consoleLogger({ level: 'silent' }),
  });
  const options = { runtime, store: memoryWorkflowStore(), definitions: [job(async () => 1)] };
  await Workflows.start({ ...options, determinismGuard: 'off' });
  const second = Workflows.start({ ...options, store: memoryWorkflowStore(), determinismGuard: 'warn' });

  await expect(second).rejects.toThrow(/names must be unique/);
  expect(Date.now).toBe(originalNow);
  await runtime.close();
});

it('an invalid determinismGuard option is rejected at start', async () => {
  await expect(ended(async () => 1, 'loud' as never)).rejects.toThrow(/"determinismGuard" must be/);
});
