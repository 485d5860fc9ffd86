// Replay detects workflow code that no longer matches its journal.
import { minutes, seconds } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

function version(number: number, run: (flow: ExtendedFlow) => Promise<unknown>) {
  return defineWorkflow({ name: 'job', version: number, input: z.null(), run: (flow) => run(flow) });
}

const job = (run: (flow: ExtendedFlow) => Promise<unknown>) => version(1, run);
const patchedJob = (patches: WorkflowOptions['patches'], run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'job', version: 1, input: z.null(), patches, run });
const START = { id: '1', input: null };
const nap = (flow: ExtendedFlow) => flow.sleep('nap', minutes(1));
const old = job(async (flow) => {
  await flow.step('charge', () => 1);
  await nap(flow);
  await flow.step('ship', () => 2);
  return 'ended';
});

const CHANGES: readonly [string, (flow: ExtendedFlow) => Promise<unknown>, string][] = [
  [
    'a renamed step',
    (flow) => flow.step('authorise', () => 1),
    'the history has step "charge", but the code requested step "authorise" (command 0)',
  ],
  [
    'a different command type',
    (flow) => flow.sleep('charge', 1),
    'the history has step "charge", but the code requested sleep "charge" (command 0)',
  ],
  [
    'less',
    async (flow) => flow.step('charge', () => 1),
    'the history has sleep "nap", but the workflow code has ended (command 1)',
  ],
  [
    'reordered commands',
    async (flow) => (await nap(flow), await flow.step('charge', () => 1)),
    'the history has step "charge", but the code requested sleep "nap" (command 0)',
  ],
  [
    'an await of a non-flow promise',
    async (flow) => {
      await new Promise(() => undefined);
      await flow.step('charge', () => 1);
    },
    'the workflow method is awaiting a non-flow promise',
  ],
  [
    'a promise that never settles',
    async (flow) => {
      await flow.step('charge', () => 1);
      await new Promise(() => undefined);
    },
    'or one that can never settle after step "charge"',
  ],
  [
    'a TypeError',
    (flow) => (flow as unknown as { stepp: () => Promise<void> }).stepp(),
    'the workflow code threw TypeError',
  ],
  ['an invalid flow call', (flow) => flow.step('charge', () => 1, { timeout: 5 } as never), 'unknown option "timeout"'],
];

it.each(CHANGES)(
  'changed code with %s blocks the workflow with WORKFLOW_DIVERGED until the old code is restored',
  async (_what, run, says) => {
    await using test = await testWorkflow(old);
    await test.start(old, START);
    const before = await test.history(old, '1');
    await test.restart(job(run));
    await test.advanceBy(minutes(5));

    expect(await test.describe('job', '1')).toMatchObject({
      status: 'blocked',
      error: { code: 'WORKFLOW_DIVERGED', message: expect.stringContaining(says) as string },
    });
    expect((await test.history('job', '1')).journal).toEqual(before.journal);
    await test.restart(old);
    expect(await test.result(old, '1')).toBe('ended');
    expect(test.steps).toEqual(['charge', 'ship']);
  },
);

it.each(CHANGES)(
  'replayHistory rejects an exported history with WORKFLOW_DIVERGED for changed code with %s',
  async (_what, run, says) => {
    await using test = await testWorkflow(old);
    await test.start(old, START);
    const history: unknown = JSON.parse(JSON.stringify(await test.history(old, '1')));

    await expect(replayHistory(job(run), history)).rejects.toMatchObject({
      code: 'WORKFLOW_DIVERGED',
      message: expect.stringContaining(says) as string,
    });
    await expect(replayHistory(old, history)).resolves.toBeUndefined();
  },
);

it('replayHistory fails if the replayed code returns a different result than the recorded workflow', async () => {
  await using test = await testWorkflow(old);
  await test.start(old, START);
  await test.result(old, '1');
  const history = await test.history(old, '1');
  const other = job(async (flow) => {
    await flow.step('charge', () => 1);
    await nap(flow);
    await flow.step('ship', () => 2);
    return 'another end';
  });

  await expect(replayHistory(old, history)).resolves.toBeUndefined();
  await expect(replayHistory(other, history)).rejects.toThrow(
    /the history ended with completed "ended", but the replay ended with completed "another end"/,
  );
});

it('flow.patched takes the old path in a workflow that passed that point before the patch, and the new path otherwise', async () => {
  const patched = patchedJob({ current: ['check-address', 'insure'] }, async (flow) => {
    await flow.step('charge', () => 1);
    if (flow.patched('check-address')) await flow.step('check', () => 'ok');
    await nap(flow);
    if (flow.patched('insure')) await flow.step('insure', () => 'ok');
    await flow.step('ship', () => 2);
    return 'ended';
  });
  await using test = await testWorkflow(old);
  await test.start(old, START);
  const history = await test.history(old, '1');
  await test.restart(patched);
  await test.start(patched, { id: '2', input: null });
  await expect(replayHistory(patched, history)).resolves.toBeUndefined();

  expect(await test.result(patched, '1')).toBe('ended');
  expect(await test.result(patched, '2')).toBe('ended');
  expect(test.runs.filter(({ id }) => id === '1').map(({ step }) => step)).toEqual(['charge', 'insure', 'ship']);
  expect(test.runs.filter(({ id }) => id === '2').map(({ step }) => step)).toEqual([
    'charge',
    'check',
    'insure',
    'ship',
  ]);
  await expect(replayHistory(patched, await test.history(patched, '1'))).resolves.toBeUndefined();
  await expect(replayHistory(patched, await test.history(patched, '2'))).resolves.toBeUndefined();
});

it('a flow.patched call can be removed once no older workflow is left', async () => {
  const patched = patchedJob({ current: ['check'] }, async (flow) => {
    if (flow.patched('check')) await flow.step('check', () => 1);
    await nap(flow);
    return 'ended';
  });
  const after = patchedJob({ retired: ['check'] }, async (flow) => {
    await flow.step('check', () => 1);
    await nap(flow);
    return 'ended';
  });
  await using test = await testWorkflow(patched);
  await test.start(patched, START);
  await test.restart(after);

  expect(await test.result(after, '1')).toBe('ended');
  expect(test.steps).toEqual(['check']);
});

it('a workflow continues under its own version, and waits if that version is not registered', async () => {
  const first = version(1, async (flow) => (await nap(flow), 'first'));
  const second = version(2, async (flow) => (await nap(flow), 'second'));
  await using test = await testWorkflow(first);
  await test.start(first, START);
  await test.restart(second);
  await test.start(second, { id: '2', input: null });
  expect(await test.result(second, '2')).toBe('second');
  expect((await test.describe(second, '1'))?.status).toBe('running');
  await test.restart([first, second]);

  expect(await test.result(first, '1')).toBe('first');
});

it("a workflow blocked by a TypeError after a step reuses that step's result once the code is fixed", async () => {
  const wrong = job(async (flow) => {
    const value = await flow.step('charge', () => 7);
    (value as unknown as () => void)();
  });
  const right = job((flow) => flow.step('charge', () => 8));
  await using test = await testWorkflow(wrong);
  await test.start(wrong, START);
  expect((await test.describe('job', '1'))?.status).toBe('blocked');
  await test.restart(right);

  expect(await test.result(right, '1')).toBe(7);
});

it('a result that does not match its schema blocks the workflow, which can then be terminated', async () => {
  const wrong = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    result: z.number(),
    run: async () => 'text' as never,
  });
  await using test = await testWorkflow(wrong);
  await test.start(wrong, START);
  expect(await test.describe('job', '1')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringMatching(/result/) as string },
  });
  await test.workflows.terminate('job', '1');
  await test.advanceBy(seconds(1));

  expect((await test.describe('job', '1'))?.status).toBe('terminated');
});
