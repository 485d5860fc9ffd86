// Workflow code that never waits still saves its progress and can be stopped, also during faults.
import { Runtime, consoleLogger, minutes, seconds, topic, type Logger } from 'pulsework';
import { FakeClock, testWorkflow } from 'pulsework/testing';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';

const START = { id: '1', input: null };
const logger: Logger = consoleLogger({ level: 'silent' });

function workflow(run: (flow: ExtendedFlow) => Promise<unknown>, name = 'job') {
  return defineWorkflow({ name, version: 1, input: z.null(), run: (flow) => run(flow) });
}

describe('workflow code that never waits', () => {
  const ENDLESS: readonly [string, (flow: ExtendedFlow, turn: number) => Promise<unknown>][] = [
    ['publishes forever', (flow, turn) => flow.publish('out', turn)],
    ['sleeps for 0 ms forever', (flow) => flow.sleep('none', 0)],
  ];

  it.each(ENDLESS)('and %s has its progress saved in the journal, and terminate() stops it', async (_what, again) => {
    let turns = 0;
    const job = workflow(async (flow) => {
      await flow.step('first', () => 'done');
      for (;;) await again(flow, ++turns);
    });
    const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [job] });
    const handle = await workflows.start(job, START);
    await expect.poll(() => turns, { timeout: 60_000, interval: 5 }).toBeGreaterThan(300);
    await handle.terminate();

    await expect(handle.result()).rejects.toMatchObject({ code: 'WORKFLOW_TERMINATED' });
    expect((await handle.history()).journal.length).toBeGreaterThan(100);
    await runtime.close();
    const afterwards = turns;
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(turns).toBe(afterwards);
  });

  it.each([false, true])('is cancelled in a loop over a met condition, with publishes: %s', async (publishes) => {
    const job = workflow(async (flow) => {
      for (let n = 0; n < 1_000; n++) {
        await flow.condition('not paused', () => true);
        if (publishes) await flow.publish('out', n);
      }
    });
    await using test = await testWorkflow(job);
    await test.cancel(job, '1');
    await test.start(job, START);

    await expect(test.result(job, '1')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
  });

  it.each([undefined, 0])('is cancelled by its timeout, with graceMs %s', async (graceMs) => {
    const loop = async (flow: ExtendedFlow): Promise<void> => {
      for (;;) await flow.publish('out', null);
    };
    const run = (flow: ExtendedFlow) => Promise.all([loop(flow), loop(flow)]);
    const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), timeoutMs: 50, graceMs, run });
    const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger });
    const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [job] });
    const handle = await workflows.start(job, START);

    await expect(handle.result()).rejects.toMatchObject({ cause: { code: 'WORKFLOW_TIMED_OUT' } });
    await runtime.close();
  });

  it('completes 150 concurrent publishes', async () => {
    const job = workflow(async (flow) => {
      const all = Array.from({ length: 150 }, (_, n) => flow.publish('out', n));
      await flow.all(all);
      return flow.step('last', () => 'done');
    });
    await using test = await testWorkflow(job);
    await test.start(job, START);

    expect(await test.result(job, '1')).toBe('done');
    expect(await test.published('out')).toHaveLength(150);
  });
});

describe('a completed workflow step does not run again', () => {
  const broken = topic('out', {
    payload: z.object({ n: z.number() }).refine(() => {
      throw new TypeError('the schema is broken');
    }),
  });

  it.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
    ['a published message', (flow) => flow.publish(broken, { n: 1 })],
    ["a remote step's input", (flow) => flow.step('ship', { topic: broken, input: { n: 1 } })],
  ])('when the schema of %s throws', async (_what, next) => {
    const job = workflow(async (flow) => {
      await flow.step('charge', () => 'ok', { compensate: () => undefined });
      await next(flow);
    });
    await using test = await testWorkflow(job);
    await test.start(job, START);

    await expect(test.result(job, '1')).rejects.toThrow('its schema threw: the schema is broken');
    await test.restart();
    expect(test.steps).toEqual(['charge']);
  });

  it('when the workflow fails with an oversized child start pending', async () => {
    const job = workflow(async (flow) => {
      await flow.step('charge', () => 'ok');
      void flow.child('job', null, { id: 'x'.repeat(6_000_000) });
      throw flow.failure('no');
    });
    await using test = await testWorkflow(job);
    await test.start(job, START);

    await expect(test.result(job, '1')).rejects.toThrow('no');
    expect(test.steps).toEqual(['charge']);
  });

  it("when reading the workflow's pending events fails as the step finishes, and concurrent steps continue", async () => {
    let fails = 0;
    const memory = memoryWorkflowStore();
    const store = storeWith(memory, {
      inbox: (...call) => (fails-- > 0 ? Promise.reject(new Error('connection reset')) : memory.inbox(...call)),
    });
    const clock = new FakeClock();
    const after = (ms: number): Promise<void> => new Promise((resolve) => clock.setTimer(ms, resolve));
    const runs: string[] = [];
    const job = workflow((flow) =>
      flow.all([
        flow.step('charge', async () => {
          runs.push('charge');
          await after(seconds(3));
          fails = 2;
          return 'charged';
        }),
        flow.step('export', async ({ signal }) => {
          runs.push('export');
          await after(seconds(15));
          signal.throwIfAborted();
          return 'exported';
        }),
      ]),
    );
    const transport = embedded({ broker: new EmbeddedBroker({ clock }) });
    const runtime = await Runtime.start({ transport, handlers: [], logger });
    const workflows = await Workflows.start({ runtime, store, definitions: [job] });
    await workflows.start(job, START);
    await clock.advanceBy(minutes(1));

    expect((await memory.get({ name: 'job', id: '1' }))?.status).toBe('completed');
    expect(runs).toEqual(['charge', 'export']);
    await Promise.all([runtime.close(), clock.advanceBy(seconds(1))]);
  });

  it('and its result is recorded if the workflow is terminated just as the step finishes', async () => {
    let charged: (id: string) => void = () => undefined;
    const memory = memoryWorkflowStore();
    const store = storeWith(memory, {
      inbox: async (...call) => {
        const events = await memory.inbox(...call);
        if (events.some(({ kind }) => kind === 'terminate')) charged('ch-1');
        return events;
      },
    });
    const job = workflow(async (flow) => {
      await flow.step('charge', () => new Promise((resolve) => (charged = resolve)));
      await flow.publish('receipts', 'for what was terminated');
    });
    const clock = new FakeClock();
    const transport = embedded({ broker: new EmbeddedBroker({ clock }) });
    const runtime = await Runtime.start({ transport, handlers: [], logger });
    const workflows = await Workflows.start({ runtime, store, definitions: [job] });
    await workflows.start(job, START);
    await clock.advanceBy(seconds(1));
    await workflows.terminate(job, '1');
    await clock.advanceBy(seconds(1));

    const { journal } = await workflows.history(job, '1');
    expect(journal[0]).toMatchObject({ format: 7 });
    expect(journal.slice(1).map(({ kind }) => kind)).toEqual(['command', 'attempt', 'completed', 'ended']);
    await Promise.all([runtime.close(), clock.advanceBy(seconds(1))]);
  });
});
