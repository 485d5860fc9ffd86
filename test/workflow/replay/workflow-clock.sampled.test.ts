// Generated workflows read the clock, and workers whose own clocks differ replay them. Each read always gives one value.
import * as fc from 'fast-check';
import { Runtime, consoleLogger, days, minutes, poison, retryAfter, seconds, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { afterEach, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { sampleSize } from '../../support/sample.js';
import { seeded } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';

const READERS = {
  now: () => Date.now(),
  date: () => new Date().getTime(),
  instant: () => Temporal.Now.instant().epochMilliseconds,
  zoned: () => Temporal.Now.zonedDateTimeISO('Asia/Tokyo').epochMilliseconds,
};

interface Part {
  readonly kind: 'step' | 'retried step' | 'sleep' | 'timeout' | 'microtask' | 'branches' | 'scope';
  /** Reads the clock before and after the part. */
  readonly reader: keyof typeof READERS;
  readonly inner: readonly Part[];
}

function parts(depth: number): fc.Arbitrary<Part[]> {
  const simple = ['step', 'retried step', 'sleep', 'timeout', 'microtask'] as const;
  const part = fc.record({
    kind: depth === 0 ? fc.constantFrom(...simple) : fc.constantFrom(...simple, 'branches', 'scope'),
    reader: fc.constantFrom('now', 'date', 'instant', 'zoned'),
    inner: depth === 0 ? fc.constant([]) : parts(depth - 1),
  });
  return fc.array(part, { minLength: 1, maxLength: 3 });
}

/** The error of each worker's system clock, of its `clock` option, and how long it runs. */
const shifts = fc.array(
  fc.record({
    systemMs: fc.integer({ min: -days(400), max: days(400) }),
    clockMs: fc.integer({ min: -seconds(5), max: seconds(5) }),
    runsMs: fc.integer({ min: seconds(1), max: minutes(2) }),
  }),
  { minLength: 4, maxLength: 4 },
);

async function play(flow: ExtendedFlow, part: Part, name: string, see: (place: string, ms: number) => void) {
  const inner = part.inner.map((each, at) => () => play(flow, each, `${name}.${at}`, see));
  const inOrder = async (): Promise<void> => {
    for (const playInner of inner) await playInner();
  };
  const actions: Record<Part['kind'], () => Promise<unknown>> = {
    step: () => flow.step(name, () => 1),
    'retried step': () => flow.step(name, ({ attempt }) => (attempt === 1 ? retryAfter(seconds(20)) : 1)),
    sleep: () => flow.sleep(name, seconds(30)),
    timeout: () => flow.signal(name, { timeoutMs: seconds(45) }),
    microtask: () => Promise.resolve(),
    branches: () => Promise.all(inner.map((playInner) => playInner())),
    scope: () => flow.scope(name, inOrder),
  };
  see(`before ${name}`, READERS[part.reader]());
  await actions[part.kind]();
  see(`after ${name}`, READERS[part.reader]());
}

afterEach(() => void vi.useRealTimers());

it('each clock read gives one value on every worker, also through a retry and a fork', async () => {
  const property = fc.property(parts(2), shifts, async (program, workers) => {
    const timesByPlace = new Map<string, Set<number>>();
    const world = { isRepaired: false, executions: 0, readsOffFlowTime: 0 };
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      async run(flow) {
        world.executions += 1;
        const see = (place: string, ms: number): void => {
          timesByPlace.getOrInsert(place, new Set()).add(ms);
          if (ms !== flow.now()) world.readsOffFlowTime += 1;
        };
        see('start', Date.now());
        // A retry or fork that keeps no result begins at its own time.
        await flow.step('first', () => 1);
        for (const [at, part] of program.entries()) await play(flow, part, String(at), see);
        await flow.step('last', () => (world.isRepaired ? 'done' : poison('broken')));
      },
    });
    const clock = new FakeClock();
    const memory = memoryWorkflowStore();
    const store = storeWith(memory, { close: async () => undefined });
    const onWorker = async (at: number, runsMs: number, act?: (workflows: Workflows) => Promise<unknown>) => {
      const { systemMs, clockMs } = workers[at % workers.length]!;
      vi.useFakeTimers({ toFake: ['Date'], now: clock.now() + systemMs });
      const own: Clock = {
        now: () => clock.now() + clockMs,
        elapsedMs: () => clock.elapsedMs(),
        setTimer: (delayMs, run) => clock.setTimer(delayMs, run),
        nextTurn: (run) => clock.nextTurn(run),
      };
      const logger = consoleLogger({ level: 'silent' });
      const transport = embedded({ broker: new EmbeddedBroker({ clock: own }) });
      const runtime = await Runtime.start({ transport, clock: own, random: seeded(at), handlers: [], logger });
      const workflows = await Workflows.start({ runtime, store, definitions: [job] });
      await Promise.all([act?.(workflows), clock.advanceBy(runsMs)]);
      await Promise.all([runtime.drain(), clock.advanceBy(seconds(1))]);
      vi.useRealTimers();
    };
    const statusOf = async (id: string) => (await memory.get({ name: 'job', id }))?.status;

    await onWorker(0, workers[0]!.runsMs, (workflows) => workflows.start(job, { id: 'A', input: null }));
    for (let at = 1; at < 4; at++) await onWorker(at, workers[at]!.runsMs);
    await onWorker(4, minutes(30));
    expect(await statusOf('A')).toBe('failed');
    world.isRepaired = true;
    await onWorker(5, minutes(2), (workflows) => workflows.fork(job, 'A', { id: 'B', from: 'last' }));
    await onWorker(6, minutes(2), (workflows) => workflows.retry(job, 'A', { from: 'last' }));

    expect([await statusOf('A'), await statusOf('B')]).toEqual(['completed', 'completed']);
    expect(world.executions).toBeGreaterThanOrEqual(3);
    expect(world.readsOffFlowTime).toBe(0);
    expect([...timesByPlace].filter(([, times]) => times.size !== 1)).toEqual([]);
  });

  await fc.assert(property, { seed: 20_270_109, numRuns: sampleSize(8, 60) });
});
