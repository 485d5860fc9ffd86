// The option `strict` of the three test kits, and what they do without it.
import { randomUUID } from 'node:crypto';
import { minutes, poison, retryAfter, seconds, topic } from 'pulsework';
import { testFleet, testRuntime, testWorkflow } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowOptions,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

type Definition = WorkflowsOptions['definitions'][number];

const order = (run: (flow: ExtendedFlow) => Promise<unknown>, options: Pick<WorkflowOptions, 'waive'> = {}) =>
  defineWorkflow({ name: 'order', version: 1, input: z.null(), patches: { current: ['discount'] }, ...options, run });
const configOf = (definition: Definition) => ({
  workflows: { store: memoryWorkflowStore(), definitions: [definition] },
});
const START = { id: 'A-1', input: null };

const KITS = {
  testWorkflow: (definition: Definition, strict: boolean) => testWorkflow(definition, { strict }),
  testRuntime: (definition: Definition, strict: boolean) => testRuntime({ ...configOf(definition), strict }),
  testFleet: (definition: Definition, strict: boolean) => testFleet(configOf(definition), { strict }),
};

const randomPayment = order(async (flow) => {
  const paymentId = randomUUID();
  return flow.step('pay', () => paymentId.length);
});

describe.each(Object.entries(KITS))('%s', (_, open) => {
  async function run(definition: Definition, strict: boolean, forMs = 0) {
    await using kit = await open(definition, strict);
    await kit.workflows.start('order', START);
    await kit.advanceBy(forMs);
    return await kit.workflows.describe('order', 'A-1');
  }

  it('takes a patch that follows a step in a new run', async () => {
    const patched = order((flow) => flow.step('price', () => 1).then(() => flow.patched('discount')));

    expect(await run(patched, true)).toMatchObject({ result: true });
  });

  it('loses a value that a step has set only in a strict test, also after the last step', async () => {
    const checkout = order(
      async (flow) => {
        let cents = 0;
        await flow.step('price', () => void (cents = 4200));
        return cents;
      },
      { waive: ['no-mutation-in-step'] },
    );

    expect(await run(checkout, false)).toMatchObject({ result: 4200 });
    expect(await run(checkout, true)).toMatchObject({ result: 0 });
  });

  it('runs each step of a strict test once, without advancing the clock', async () => {
    let runCount = 0;
    const many = order(async (flow) => {
      for (let step = 0; step < 30; step++) {
        await flow.step('count', () => {
          runCount++;
        });
      }
      return flow.map('double', [1, 2, 3, 4], (item) => item * 2, { concurrency: 2 });
    });

    expect(await run(many, true)).toMatchObject({ status: 'completed', result: [2, 4, 6, 8] });
    expect(runCount).toBe(30);
  });

  it('keeps retries, races and compensations in a strict test', async () => {
    const done: string[] = [];
    const saga = order(async (flow) => {
      const compensate = () => void done.push('refund');
      await flow.step(
        'charge',
        ({ attempt }) => (attempt < 3 ? Promise.reject(new Error('busy')) : done.push('charge')),
        { compensate },
      );
      const slow = flow.scope('slow', () =>
        flow.step(
          'slow',
          ({ signal }) =>
            new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted')))),
          { compensate: 'unnecessary' },
        ),
      );
      const { winner } = await flow.race({ slow, fast: flow.step('fast', () => 1) });
      await flow.step('ship', () => poison(`${winner} won`));
    });

    const record = await run(saga, true, minutes(1));

    expect(record).toMatchObject({ status: 'failed', error: { message: expect.stringContaining('fast won') } });
    expect(done).toEqual(['charge', 'refund']);
  });

  it('fails a strict test on a non-deterministic call, whatever the test asserts', async () => {
    await expect(run(randomPayment, true, seconds(1))).rejects.toThrow(/order "A-1".*randomUUID.*use flow\./);
  });

  it('fails a strict test that awaits a call outside a step', async () => {
    const unrecorded = order(() => new Promise(() => undefined));

    await expect(run(unrecorded, true, seconds(1))).rejects.toThrow(/order "A-1".*non-flow promise/);
  });

  it('fails a call that waits for a workflow as soon as a mistake blocks it in a strict test', async () => {
    const dice = order((flow) => flow.sleep('shake', seconds(5)).then(() => Math.random()));
    await using kit = await open(dice, true);
    const handle = await kit.workflows.start('order', START);

    await expect(handle.result()).rejects.toMatchObject({ code: 'WORKFLOW_DIVERGED' });
  });

  it('fails a strict test at its close if it never advances the clock', async () => {
    @Workflow('order', { version: 1, input: z.null() })
    class Stamped {
      readonly startedMs = Date.now();

      async run() {}
    }
    const kit = await open(Stamped, true);
    await kit.workflows.start('order', START);
    await kit.settled();

    await expect(kit.close()).rejects.toMatchObject({ code: 'WORKFLOW_DIVERGED' });
  });
});

describe.each(['testRuntime', 'testFleet'] as const)('%s', (name) => {
  it('blocks a run on a non-deterministic call, as a worker does', async () => {
    await using kit = await KITS[name](randomPayment, false);

    await kit.workflows.start('order', START);
    await kit.advanceBy(seconds(1));

    expect(await kit.workflows.describe('order', 'A-1')).toMatchObject({
      status: 'blocked',
      error: { message: expect.stringContaining('randomUUID') },
    });
  });

  it("finds no message on an unused topic of a workflow's `publishes`", async () => {
    const shipped = topic('shipped');
    const silent = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      publishes: [shipped],
      run: async () => 1,
    });
    await using kit = await KITS[name](silent, false);

    expect(kit.published(shipped)).toEqual([]);
    expect(() => kit.published('shiped')).toThrow('nothing was published');
  });
});

it('testWorkflow rejects `strict` together with a weaker guard', async () => {
  await expect(testWorkflow(randomPayment, { strict: true, determinismGuard: 'off' })).rejects.toThrow('"strict"');
});

it('a strict fleet gives a patch to a run that is before it, and not to one that has passed it', async () => {
  const release = (isPatched: (flow: ExtendedFlow) => boolean) =>
    order(async (flow) => {
      await flow.signal('begin');
      await flow.step('price', () => 1);
      const hasDiscount = isPatched(flow);
      await flow.sleep('cool off', minutes(10));
      return hasDiscount;
    });
  await using fleet = await testFleet(configOf(release(() => false)), { strict: true });
  for (const id of ['passed', 'waiting']) await fleet.workflows.start('order', { id, input: null });
  await fleet.workflows.signal('order', 'passed', 'begin', null);
  await fleet.advanceBy(seconds(5));

  await fleet.deploy(configOf(release((flow) => flow.patched('discount'))));
  await fleet.workflows.signal('order', 'waiting', 'begin', null);
  await fleet.advanceBy(minutes(11));

  expect(await fleet.workflows.list({ name: 'order' })).toMatchObject([
    { id: 'passed', result: false },
    { id: 'waiting', result: true },
  ]);
});

const BESIDE_THE_STEP: Record<string, (flow: ExtendedFlow) => Promise<unknown>> = {
  'a sleep': (flow) => flow.sleep('cool off', minutes(10)),
  'a signal wait': (flow) => flow.signal('object', { timeoutMs: minutes(10) }),
  'a step that waits for its retry': (flow) =>
    flow.step('notify', ({ attempt }) => (attempt > 1 ? 1 : retryAfter(minutes(10)))),
};

it.each(Object.entries(BESIDE_THE_STEP))(
  'a strict fleet gives a patch after a step to a new run, and not to one that has passed it beside %s',
  async (_, other) => {
    const release = (isPatched: (flow: ExtendedFlow) => boolean) =>
      order((flow) => Promise.all([flow.step('price', () => 1).then(() => isPatched(flow)), other(flow)]));
    await using fleet = await testFleet(configOf(release(() => false)), { strict: true });
    await fleet.workflows.start('order', { id: 'old', input: null });
    await fleet.advanceBy(seconds(5));

    await fleet.deploy(configOf(release((flow) => flow.patched('discount'))));
    await fleet.workflows.start('order', { id: 'new', input: null });
    await fleet.advanceBy(minutes(11));

    expect(await fleet.workflows.describe('order', 'old')).toMatchObject({ result: { 0: false } });
    expect(await fleet.workflows.describe('order', 'new')).toMatchObject({ result: { 0: true } });
  },
);

it.each([
  { mistake: 'a non-deterministic call', definition: randomPayment, text: /"A-1": the workflow code called/ },
  {
    mistake: 'an await outside a step',
    definition: order(() => new Promise(() => undefined)),
    text: /"A-1": the workflow method is awaiting a non-flow promise/,
  },
])('a strict test fails on $mistake although `redact` gives the logger a copy', async ({ definition, text }) => {
  const run = async (): Promise<void> => {
    const workflows = { ...configOf(definition).workflows, redact: [/tok_\w+/] };
    await using kit = await testRuntime({ workflows, strict: true });
    await kit.workflows.start('order', START);
    await kit.advanceBy(seconds(1));
  };

  await expect(run()).rejects.toThrow(text);
});
