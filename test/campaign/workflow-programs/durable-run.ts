// Runs a program on a worker in virtual time, through the public API only. Every step defers its first attempt, so the
// worker evicts the workflow at each await and replays it afterwards. A running parallel step prevents eviction, so a
// query also replays the stored journal after every event.
import { deepStrictEqual } from 'node:assert';
import { Runtime, consoleLogger, days, defer, poison } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  WorkflowClient,
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type RunningStep,
} from 'pulsework/workflow';
import { z } from 'zod';
import { testCodec } from '../../support/workflow/test-codec.js';
import { interpret, type ChildPlan, type Operations, type StepPlan, type Value } from './interpreter.js';
import { launch, launchOptions } from './launch.js';
import type { Program } from './program.js';
import type { Observed } from './reference.js';

// These schemas return their input, so they cannot hide a shared object by copying it.
const anyValue = z.custom<Value>();
const child = defineWorkflow({
  name: 'child',
  version: 1,
  input: z.custom<ChildPlan>(),
  result: anyValue,
  async run(flow, { runMs, fails, value }) {
    value.items.push(7);
    await flow.sleep('work', runMs);
    if (fails) throw flow.failure('the child failed');
    return value;
  },
});

/** @param times when to send the program's events and read its state */
export async function durableRun(program: Program, times: readonly number[]): Promise<Observed> {
  const clock = new FakeClock();
  const observed: Observed = { states: [], effects: [], end: undefined };
  const settled = async <T>(work: Promise<T>): Promise<T> => (await Promise.all([work, clock.advanceBy(0)]))[0];
  const run = (flow: ExtendedFlow, input: Value) =>
    interpret(program, operationsOf(flow, clock, observed.effects), input);
  const main = defineWorkflow({ ...launchOptions(program), name: 'main', version: 1, input: anyValue, run });
  const transport = embedded({ broker: new EmbeddedBroker({ clock }) });
  const logger = consoleLogger({ level: 'silent' });
  const workflowCodec = program.timing % 2 === 0 ? testCodec() : undefined;
  const runtime = await settled(Runtime.start({ transport, handlers: [], logger, workflowCodec }));
  try {
    const options = { runtime, store: memoryWorkflowStore(), leaseMs: days(1), scanIntervalMs: days(1) };
    const workflows = await settled(Workflows.start({ ...options, definitions: [main, child] }));
    const handle = workflows.handle(main, await settled(launch(program, runtime, workflows)));
    const client = await settled(WorkflowClient.connect({ runtime, store: options.store, contracts: [main] }));
    const traceAt = async (atMs: number): Promise<unknown> => {
      const caller = program.timing % 7 < 2 ? client : workflows;
      const [input, trace] = (await caller.query(main, handle.id, 'trace', atMs)) as unknown[];
      deepStrictEqual(input, atMs);
      return trace;
    };
    const startMs = clock.now();
    for (const atMs of times) {
      await clock.advanceBy(startMs + atMs - clock.now());
      const name = program.events.find((event) => event.atMs === atMs)?.name;
      if (name !== undefined) {
        await settled(
          name === 'cancel'
            ? handle.cancel({ force: true })
            : handle.signal(name, { items: [atMs] }, { requireRunning: false }),
        );
      }
      observed.states.push({ atMs, trace: await settled(traceAt(atMs).catch(String)) });
    }
    const { status = 'missing', result } = (await handle.describe()) ?? {};
    if (status === 'completed' && !program.events.some(({ name }) => name === 'cancel')) {
      // A fork keeps every result, so it must end in the same way at once, and without further effects.
      const fork = await settled(handle.fork({ id: '2' }));
      deepStrictEqual((await fork.describe())?.result, result, await fork.timeline());
    }
    return structuredClone({ ...observed, end: { status, ...(result !== undefined && { result }) } });
  } finally {
    await Promise.all([runtime.close(), clock.advanceBy(60_000)]);
  }
}

function operationsOf(flow: ExtendedFlow, clock: FakeClock, effects: string[]): Operations {
  const work = async (plan: StepPlan, { attempt, signal, progress, heartbeat }: RunningStep) => {
    if (progress !== (attempt === 1 ? undefined : plan.name)) effects.push(`wrong progress in ${plan.name}`);
    heartbeat(plan.name);
    if (attempt === 1) return defer(plan.waitMs, 'evicts the workflow');
    await new Promise<void>((resolve, reject) => {
      clock.setTimer(plan.runMs, resolve);
      if (plan.honoursAbort) signal.addEventListener('abort', () => reject(new Error('aborted')));
    });
    if (plan.fails) return poison('the step failed');
    effects.push(`do ${plan.name} ${plan.result}`);
    return { items: [plan.result] };
  };
  return {
    ...flow,
    query: (name, answer) => flow.query(name, (input: unknown) => [input, answer()]),
    step: (plan) =>
      flow.step(plan.name, (context) => work(plan, context), {
        // The reference aborts a step at once. The `saga-ledger` campaign covers the default.
        onCancel: 'stop',
        compensate: ({ items }) => effects.push(`undo ${plan.name} ${items.join()}`),
      }),
    child: (plan) => flow.child(child, plan),
    sleep: (ms) => flow.sleep('sleep', ms),
    signal: (name, timeoutMs) => flow.signal(name, { payload: anyValue, timeoutMs }),
  };
}
