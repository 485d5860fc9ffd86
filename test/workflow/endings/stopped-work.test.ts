// Cancellations, timeouts and failing writes stop the right work, and leave no workflow waiting for nothing.
import { defineHandler, dependencyDown, hours, minutes, poison, seconds, topic } from 'pulsework';
import { stepFailure, stepResult, workflowEvents, type ExtendedFlow, type StepOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const ignore = (): void => undefined;
const charges = topic('charges', { payload: z.string() });

/** Starts a workflow with a remote step whose handler replies after `replyMs`. */
async function remoteCharge(
  replyMs: number,
  reply: 'result' | 'failure',
  options: StepOptions<unknown>,
  lingers = false,
) {
  const requests: number[] = [];
  const refunds: unknown[] = [];
  const payments = defineHandler({
    name: 'payments',
    source: charges,
    subscription: 'payments',
    publishes: [workflowEvents('main')],
    async handle(delivery) {
      requests.push(requests.length);
      await run.pause(replyMs);
      return reply === 'result' ? stepResult(delivery, '7') : stepFailure(delivery, 'declined');
    },
  });
  const request = { topic: charges, input: 'card', result: z.string().transform(Number) };
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    const charged = flow.step('charge', request, { ...options, compensate: (done) => void refunds.push(done) });
    await (lingers ? charged.catch(() => flow.sleep('linger', minutes(5))) : charged);
  });
  const run = await startInKit([code], { handlers: [payments] });
  return Object.assign(run, { requests, refunds });
}

const ONE_SHORT_ATTEMPT = { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 }, onExhausted: 'fail' } as const;
const lateWarnings = (logs: readonly string[]) => logs.filter((line) => line.includes('late result'));

it("a remote step with `onCancel: 'stop'` is not retried after a cancellation", async () => {
  await using run = await remoteCharge(seconds(10), 'failure', { onCancel: 'stop' });
  await run.test.advanceBy(seconds(2));
  await run.test.cancel('main', 'A');

  expect(await run.endAfter(hours(1))).toMatchObject({ status: 'cancelled', afterMs: seconds(10) + 1 });
  expect(run.requests).toHaveLength(1);
});

it('a remote step that succeeds after its timeout is compensated before it rejects', async () => {
  await using run = await remoteCharge(seconds(15), 'result', ONE_SHORT_ATTEMPT);

  expect(await run.endAfter(minutes(1))).toMatchObject({ code: 'WORKFLOW_STEP_FAILED', afterMs: seconds(15) + 1 });
  expect([run.refunds, lateWarnings(run.logs)]).toEqual([[7], []]);
});

it.each([5, 12])('a late remote result is compensated after a cancellation at %i s', async (at) => {
  const redelivery = { backoff: () => minutes(1) };
  await using run = await remoteCharge(seconds(15), 'result', { timeoutMs: seconds(10), redelivery });
  await run.test.advanceBy(seconds(at));
  await run.test.cancel('main', 'A');

  expect(await run.endAfter(minutes(5))).toMatchObject({ status: 'cancelled' });
  expect([run.refunds, run.requests.length]).toEqual([[7], 1]);
});

it.each([false, true])('a remote result after twice the timeout is reported (run still open: %s)', async (lingers) => {
  await using run = await remoteCharge(seconds(25), 'result', ONE_SHORT_ATTEMPT, lingers);
  await run.test.advanceBy(minutes(1));

  expect([run.refunds, lateWarnings(run.logs).length]).toEqual([[], 1]);
});

it('a timeout does not wait for a remote step that has no compensation', async () => {
  const order = async (flow: ExtendedFlow): Promise<void> => {
    await flow.step('charge', ignore, { compensate: ignore });
    await flow.step('ask', { topic: 'unanswered', input: null }, { onExhausted: 'fail' });
  };
  await using run = await startInKit([main(order, { timeoutMs: minutes(10) })]);

  expect(await run.endAfter(hours(1))).toMatchObject({ code: 'WORKFLOW_TIMED_OUT', afterMs: minutes(10) });
  expect(run.test.steps).toEqual(['charge', 'undo charge']);
});

it('the cancellation of another workflow fails its parent and its reader, also in a retry', async () => {
  const code = main(async (flow) => {
    const child = await flow.child('review', null, { id: 'R' }).catch(codeOf);
    const read = () => run.test.workflows.handle('review', 'R').result();
    const step = await flow.step('read', read, { redelivery: { maxDeliveries: 1 } }).catch(codeOf);
    return flow.step('report', () => (flow.run === 1 ? poison('down') : [child, step]));
  });
  await using run = await startInKit([code, define('review', (flow) => flow.signal('never'))]);
  await run.test.cancel('review', 'R');
  expect(await run.endAfter(seconds(5))).toMatchObject({ status: 'failed' });
  await run.test.retry('main', 'A');

  expect((await run.endAfter(seconds(5))).result).toEqual(['WORKFLOW_FAILED', 'WORKFLOW_STEP_FAILED']);
});

it.each(['signal', 'handlers'])('code that catches an unsendable remote step goes on to its %s', async (next) => {
  const code = main(async (flow) => {
    await flow.sleep('first', minutes(1));
    await flow.step('mail', { topic: topic('mails', { payload: z.email() }), input: 'no address' }).catch(ignore);
    await (next === 'signal' ? flow.signal('paid') : flow.handlersFinished());
  });
  await using run = await startInKit([code]);
  await run.test.signal('main', 'A', 'paid');

  expect(await run.endAfter(hours(1))).toMatchObject({ status: 'completed', afterMs: minutes(1) });
});

it('the delay of a step grows during an outage that asks for no delay', async () => {
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    const upMs = flow.now() + seconds(30);
    return flow.step('call', ({ attempt }) =>
      run.test.clock.now() < upMs && attempt < 100 ? dependencyDown('api', { retryAfterMs: 0 }) : attempt,
    );
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(minutes(1))).result).toBe(16);
});

async function unwritableResult() {
  const limit = { bytes: 4_096 };
  const encode = (plain: Uint8Array): Uint8Array => {
    if (plain.length > limit.bytes) throw new Error('the plaintext is too long');
    return plain;
  };
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    return (await flow.step('load', () => 'x'.repeat(10_000))).length;
  });
  return Object.assign(await startInKit([code], { workflowCodec: { encode, decode: (bytes) => bytes } }), { limit });
}

it('a result that cannot be written blocks the workflow until it can', async () => {
  await using run = await unwritableResult();

  const { status, message } = await run.endAfter(seconds(30));
  expect([status, message]).toEqual(['blocked', expect.stringContaining('the plaintext is too long')]);
  run.limit.bytes = Infinity;
  expect((await run.endAfter(minutes(11))).result).toBe(10_000);
});

it('a write that fails for a few seconds loses no result', async () => {
  await using run = await unwritableResult();
  await run.test.advanceBy(seconds(10));
  run.limit.bytes = Infinity;

  expect([(await run.endAfter(seconds(2))).result, run.test.steps]).toEqual([10_000, ['load']]);
});

it.each([1, 30])('terminate ends a workflow whose write has failed for %i s', async (failedFor) => {
  await using run = await unwritableResult();
  await run.test.advanceBy(seconds(failedFor));
  await run.test.workflows.terminate('main', 'A');

  expect((await run.endAfter(seconds(3))).status).toBe('terminated');
});
