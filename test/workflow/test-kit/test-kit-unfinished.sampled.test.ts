// The test kit explains why a workflow cannot finish.
import { days, defineHandler, hours, poison, success, topic } from 'pulsework';
import { testWorkflow, type TestWorkflowOptions, type WorkflowTest } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type WorkflowDefinition } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { sampleSize } from '../../support/sample.js';

const labels = topic('labels', { payload: z.number() });
const forgetful = defineHandler({
  name: 'Labels.print',
  source: labels,
  subscription: 'printer',
  handle: () => success(),
});

/** In full, this is longer than the day after which the test kit considers a step hung. */
const HANG_MS = sampleSize(hours(1), days(2));
const hang = (): Promise<never> => new Promise(() => undefined);

async function toldOf(
  run: (flow: ExtendedFlow) => Promise<unknown>,
  happen: (test: WorkflowTest, job: WorkflowDefinition) => Promise<unknown> = async () => undefined,
  options: TestWorkflowOptions = {},
): Promise<string> {
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => run(flow) });
  await using test = await testWorkflow(job, options);
  await test.start(job, { id: '1', input: null });
  await happen(test, job);
  const end: unknown = await test.result(job, '1').catch((error: unknown) => error);
  return (end as Error).message;
}

it('the test kit names the condition that an unfinished workflow waits for', async () => {
  expect(await toldOf((flow) => flow.condition('paid', () => false))).toBe(
    'the workflow is running and cannot finish: it waits for condition "paid"',
  );
});

it('the test kit names the signal that an unfinished workflow waits for, and reports a dropped signal', async () => {
  const run = (flow: ExtendedFlow) => flow.signal('packed', { payload: z.object({ by: z.string() }) });
  expect(await toldOf(run)).toBe('the workflow is running and cannot finish: it waits for signal "packed"');
  expect(await toldOf(run, (test, job) => test.signal(job, '1', 'packed', { by: 7 }))).toBe(
    'the workflow is running and cannot finish: it waits for signal "packed"; ' +
      'the last warning was: workflow signal dropped: it does not match the schema (by: Invalid input: expected string, received number)',
  );
});

it("the test kit explains that a workflow waits for a remote step's reply", async () => {
  const run = (flow: ExtendedFlow) => flow.step('label', { topic: labels, input: 1 });
  expect(await toldOf(run, undefined, { handlers: [forgetful] })).toBe(
    'the workflow is running and cannot finish: ' +
      'it waits for step "label", which no handler has answered with stepResult or stepFailure',
  );
});

it('the test kit explains that a workflow waits for an unregistered child', async () => {
  const told = await toldOf((flow) => flow.child('jobb', 1, { id: 'c' }));
  expect(told).toBe(
    'the workflow is running and cannot finish: it waits for child "jobb"; the last warning was: ' +
      'child workflow is not registered on this worker; its parent waits until another worker runs it',
  );
});

it("the test kit explains that a workflow's step hangs", async () => {
  const told = await toldOf((flow) => flow.step('read', hang));
  expect(told).toBe(
    'the workflow is running and cannot finish: it waits for step "read", which awaits a promise that advancing the fake clock does not resolve',
  );
});

it.each([
  [
    "the step's timeout",
    (flow: ExtendedFlow) => flow.step('read', hang, { timeoutMs: HANG_MS, redelivery: { maxDeliveries: 1 } }),
  ],
  [
    'a sleep that races with the step',
    (flow: ExtendedFlow) => flow.race({ read: flow.step('read', hang), limit: flow.sleep('limit', HANG_MS) }),
  ],
])('the test kit advances virtual time past a hanging step until %s fires', async (_what, run) => {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    run: (flow) =>
      Promise.resolve(run(flow)).then(
        () => flow.failure('late'),
        () => 'ended',
      ),
  });
  await using test = await testWorkflow(job);
  await test.start(job, { id: '1', input: null });
  const beganMs = test.clock.now();
  await test.ended(job, '1');
  const { journal } = await test.history(job, '1');
  expect(journal.some(({ kind, atMs }) => kind !== 'command' && atMs >= beganMs + HANG_MS)).toBe(true);
});

it("the test kit names the handler that dead-lettered a remote step's request", async () => {
  const gaveUp = { ...forgetful, handle: () => poison('no paper') };
  const told = await toldOf((flow) => flow.step('label', { topic: labels, input: 1 }), undefined, {
    handlers: [gaveUp],
  });
  expect(told).toContain('handler "Labels.print" abandoned the request');
  expect(told).toContain('no paper');
});

it('the test kit reports why a workflow cannot finish when it awaits a non-workflow promise or its compensation fails', async () => {
  expect(await toldOf(() => new Promise(() => undefined))).toMatch(
    /^the workflow is blocked and cannot finish: the workflow method is awaiting/,
  );
  const stuck = async (flow: ExtendedFlow) => {
    await flow.step('charge', () => 1, { compensate: () => poison('the bank is closed') });
    throw flow.failure('no');
  };
  expect(await toldOf(stuck)).toMatch(
    /^the workflow is stuck and cannot finish: the bank is closed\. Has step "charge" been undone\?/,
  );
});

it('the test kit reports that a workflow was never started', async () => {
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: () => Promise.resolve(1) });
  await using test = await testWorkflow(job);
  await expect(test.result(job, '2')).rejects.toThrow(
    'there is no workflow "job" "2": it was not started, or its start was rejected',
  );
});

it('the test kit returns the result of a workflow whose step needs real time', async () => {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('read', () => new Promise((resolve) => setImmediate(() => resolve(1)))),
  });
  await using test = await testWorkflow(job);
  await test.start(job, { id: '1', input: null });
  expect(await test.result(job, '1')).toBe(1);
});

it('testWorkflow rejects unknown options and step stubs that are not functions', async () => {
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: async () => undefined });
  const options = { stebs: {}, steps: { pack: 'done' } } as unknown as TestWorkflowOptions;

  await expect(testWorkflow(job, options)).rejects.toMatchObject({
    code: 'CONFIGURATION_INVALID',
    problems: [
      expect.stringContaining('unknown option "stebs", did you mean "steps"?'),
      expect.stringContaining('"steps.pack" must be a function, got "done"'),
    ],
  });
});
