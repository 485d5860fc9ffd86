// A dead letter from a second subscription on a remote step's topic must not overtake the real reply.
import {
  defineHandler,
  minutes,
  poison,
  retryAfter,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { memoryWorkflowStore, stepResult, workflowEvents } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const source = topic('charges', { payload: z.any() });
const charge = define('charge', (flow) => flow.step('charge', { topic: source, input: {} }));
const START = { id: 'a', input: 0 };

/** The audit handler dead-letters only the first request. */
async function started(handle: (delivery: Delivery) => Outcome, options: HandlerOptions = {}) {
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());
  let audits = 0;
  const runtime = await fleet.runtime([
    defineHandler({
      name: 'audit',
      source,
      subscription: 'audit',
      handle: () => (audits++ ? success() : poison('no')),
    }),
    defineHandler({ name: 'bank', source, subscription: 'bank', handle, ...options }),
  ]);
  const workflows = await fleet.worker([charge], { runtime, scanIntervalMs: minutes(5) });
  const workflow = await workflows.start(charge, START);
  const after = (ms: number) => fleet.advanceBy(ms).then(() => workflow.describe());
  return { workflows, after };
}

it('a remote step completes with a slow reply although another subscription dead-letters the request, also for a reused workflow id', async () => {
  const { workflows, after } = await started((delivery) =>
    delivery.attempt === 1 ? retryAfter(minutes(20)) : stepResult(delivery, 'paid'),
  );
  expect(await after(minutes(21))).toMatchObject({ result: 'paid' });
  await workflows.delete(charge, 'a');
  await workflows.start(charge, START);

  expect(await after(minutes(21))).toMatchObject({ result: 'paid' });
});

it('a remote step fails 30 minutes after its request is dead-lettered if no handler replies', async () => {
  const { after } = await started(() => poison('declined'));

  expect(await after(minutes(29))).toMatchObject({ status: 'running' });
  expect(await after(minutes(2))).toMatchObject({ status: 'failed' });
});

it('a remote step fails immediately if a handler that declares the reply topic dead-letters the request', async () => {
  const { after } = await started(() => poison('declined'), { publishes: [workflowEvents(charge)] });

  expect(await after(seconds(1))).toMatchObject({ error: { message: expect.stringContaining('declined') } });
});

type Handle = (delivery: Delivery) => Outcome;

/** Runs the workflow beside the `local` handlers, and each `remote` handler in a runtime of its own. */
async function deployed(options: { local?: Handle[]; remote: Handle[]; timeoutMs?: number }) {
  const { local = [], remote, timeoutMs } = options;
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());
  let count = 0;
  const handlerOf = (handle: Handle) =>
    defineHandler({ name: `h${++count}`, source, subscription: `s${count}`, handle });
  for (const handle of remote) await fleet.runtime([handlerOf(handle)]);
  const timed = define('charge', (flow) => flow.step('charge', { topic: source, input: {} }, { timeoutMs }));
  const runtime = await fleet.runtime(local.map(handlerOf));
  const workflows = await fleet.worker([timed], { runtime, scanIntervalMs: minutes(5) });
  return async (id: string, ms: number) => {
    const workflow = await workflows.start(timed, { id, input: 0 });
    await fleet.advanceBy(ms);
    return workflow.describe();
  };
}

const failingAudit: Handle = () => poison('no');
const replyAfter =
  (ms: number): Handle =>
  (delivery) =>
    delivery.attempt === 1 ? retryAfter(ms) : stepResult(delivery, 'paid');

it('a remote step completes with its slow reply although an audit handler in another process dead-letters the request', async () => {
  const run = await deployed({ remote: [failingAudit, replyAfter(minutes(20))] });

  expect(await run('a', minutes(21))).toMatchObject({ result: 'paid' });
});

it('a remote step with a timeout still gets its reply after an unrelated audit handler dead-letters the request', async () => {
  const remote = [failingAudit, replyAfter(minutes(40))];
  const run = await deployed({ local: [failingAudit], remote, timeoutMs: minutes(50) });

  expect(await run('a', minutes(41))).toMatchObject({ result: 'paid' });
});

it('a remote step fails immediately if a handler that replied to earlier requests dead-letters its request', async () => {
  const bank: Handle = (delivery) => (delivery.key === 'a' ? stepResult(delivery, 'paid') : poison('declined'));
  const run = await deployed({ remote: [bank], timeoutMs: minutes(50) });

  expect(await run('a', seconds(1))).toMatchObject({ result: 'paid' });
  expect(await run('b', seconds(1))).toMatchObject({ status: 'failed' });
});
