// A step with `onCancel: 'rerun'` that returns after its timeout keeps its refund.
import { fixedBackoff, minutes, poison, seconds, type WorkflowCodec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { FakeClock } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type ExtendedStep } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';
import { LeapingClock } from '../../support/workflow/leaping-clock.js';
import { testCodec } from '../../support/workflow/test-codec.js';

type Attempt = (step: ExtendedStep, clock: LeapingClock) => unknown;
type Code = (flow: ExtendedFlow, charge: (step: ExtendedStep) => unknown, options: object) => Promise<unknown>;

const wait = (clock: LeapingClock, ms: number) => new Promise<void>((resolve) => void clock.setTimer(ms, resolve));

const returns = (value: unknown) => () => value;
const declines = () => poison('declined');
const throws = () => Promise.reject(new Error('the gateway is down'));

function catchesAbort(value: unknown): Attempt {
  return ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(value)));
}

function ignoresAbort(value: unknown): Attempt {
  return (_, clock) => wait(clock, seconds(12)).then(() => value);
}

function stalls(value: unknown): Attempt {
  return (_, clock) => {
    clock.leap(seconds(45));
    return wait(clock, seconds(1)).then(() => value);
  };
}

interface Setting {
  readonly options?: object;
  readonly code?: Code;
  readonly workflowCodec?: WorkflowCodec | undefined;
}

const oneStep: Code = (flow, charge, options) => flow.step('charge', charge, options);
const HOLD = { onExhausted: 'hold' };
const FAIL = { onExhausted: 'fail' };

/** Runs an order for 70 s, which ends in the first backoff. The last of the `attempts` is repeated. */
async function startOrder(attempts: readonly Attempt[], { options, code = oneStep, workflowCodec }: Setting = {}) {
  const time = new FakeClock();
  const clock = new LeapingClock(time);
  const store = memoryWorkflowStore();
  const refunds: unknown[] = [];
  let attemptCount = 0;
  const charge = (step: ExtendedStep) => attempts[Math.min(attemptCount++, attempts.length - 1)]!(step, clock);
  const stepOptions = {
    timeoutMs: seconds(10),
    redelivery: { maxDeliveries: 3, backoff: fixedBackoff(minutes(2)) },
    onCancel: 'rerun',
    compensate: (payment: unknown) => void refunds.push(payment),
    ...options,
  };
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    run: (flow) => code(flow, charge, stepOptions),
  });
  const config = { logger: problemLog().logger, workflowCodec, workflows: { store, definitions: [order] } };
  let application = await startApplication(config, embedded({ clock }));
  const during = (ms: number, action?: Promise<unknown>) => Promise.all([action, time.advanceBy(ms)]);
  const stop = () => during(seconds(1), application.runtime.close());
  onTestFinished(async () => {
    await stop();
  });
  await during(seconds(70), application.workflows!.start(order, { id: 'a', input: null }));
  return {
    storedText: async () => JSON.stringify(await store.read({ name: 'order', id: 'a' })),
    attemptCount: () => attemptCount,
    act: (action: 'cancel' | 'resume' | 'retry' | 'terminate') =>
      during(seconds(1), application.workflows!.handle('order', 'a')[action]()),
    markFailed: () => during(seconds(1), application.workflows!.markFailed('order', 'a', { all: true })),
    fork: () => during(seconds(1), application.workflows!.fork('order', 'a', { id: 'b', from: 'charge' })),
    async restart(changedOptions: object = {}) {
      await stop();
      Object.assign(stepOptions, changedOptions);
      application = await startApplication(config, embedded({ clock }));
    },
    async outcome(id = 'a') {
      await during(minutes(10));
      return { status: (await store.get({ name: 'order', id }))?.status, refunds: [...refunds] };
    },
  };
}

describe('the late result of a stalled attempt', () => {
  it.each([
    { name: 'use up the step', next: throws, options: FAIL },
    { name: 'are declined', next: declines, options: {} },
    { name: 'use up a cleanup step', next: throws, options: { ...FAIL, onCancel: 'finish' } },
  ])('is refunded if the next attempts $name', async ({ next, options }) => {
    const order = await startOrder([stalls('payment'), next], { options });

    expect(await order.outcome()).toEqual({ status: 'failed', refunds: ['payment'] });
  });

  it('is refunded if it comes from the last attempt', async () => {
    const order = await startOrder([stalls('payment')], { options: { ...FAIL, redelivery: { maxDeliveries: 1 } } });

    expect(await order.outcome()).toEqual({ status: 'failed', refunds: ['payment'] });
  });

  it('is not refunded if a later attempt succeeds', async () => {
    const order = await startOrder([stalls('payment'), returns('payment')]);

    expect(await order.outcome()).toEqual({ status: 'completed', refunds: [] });
  });

  it('does not replace the late result of an attempt that did not stall', async () => {
    const order = await startOrder([ignoresAbort('payment'), throws, stalls('no answer')]);

    expect(await order.outcome()).toEqual({ status: 'failed', refunds: ['payment'] });
  });

  it('does not end a rerun that uses up its attempts', async () => {
    const order = await startOrder([stalls('no answer'), throws, throws, throws, returns('payment')]);
    await order.act('cancel');
    expect(await order.outcome()).toEqual({ status: 'stuck', refunds: [] });

    await order.act('resume');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
  });

  it('does not block the run if it cannot be stored', async () => {
    const order = await startOrder([stalls({ error: new Error('aborted') }), returns('payment')]);

    expect(await order.outcome()).toEqual({ status: 'completed', refunds: [] });
  });

  it('stays encrypted, and is refunded after a restart', async () => {
    const payment = { card: 'secret-card', paidAt: new Date(0) };
    const order = await startOrder([stalls(payment), throws], { options: FAIL, workflowCodec: testCodec() });
    await order.restart();

    expect(await order.outcome()).toEqual({ status: 'failed', refunds: [payment] });
    expect(await order.storedText()).not.toContain('secret-card');
  });
});

describe('a stop after an attempt has caught its abort', () => {
  const inMap: Code = (flow, charge, options) => flow.map('charge', ['item'], (_, step) => charge(step), options);
  const inScope: Code = (flow, charge, options) => flow.scope('pay', () => oneStep(flow, charge, options));

  it.each([
    { name: 'a step', code: oneStep, options: HOLD },
    { name: 'a map', code: inMap, options: HOLD },
    { name: 'a scope', code: inScope, options: HOLD },
    { name: 'a step that does not hold', code: oneStep, options: {} },
    { name: 'a step without onCancel', code: oneStep, options: { onCancel: undefined } },
  ])('refunds the result of the rerun in $name', async ({ code, options }) => {
    const order = await startOrder([catchesAbort('no answer'), returns('payment')], { options, code });

    await order.act('cancel');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
  });

  it('does so if the step is held by then', async () => {
    const order = await startOrder([catchesAbort('no answer'), throws, throws, returns('payment')], { options: HOLD });
    expect(await order.outcome()).toEqual({ status: 'stuck', refunds: [] });

    await order.act('cancel');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
  });

  it('does so if a deploy has removed onCancel since the attempt', async () => {
    const order = await startOrder([catchesAbort('no answer'), returns('payment')], { options: HOLD });
    await order.restart({ onCancel: undefined });

    await order.act('cancel');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
  });

  it("refunds the attempt's value only once an operator has given up on the rerun", async () => {
    const code: Code = (flow, charge, options) =>
      flow.all([
        oneStep(flow, charge, options),
        flow.sleep('stock', seconds(30)).then(() => flow.step('reserve', declines)),
      ]);
    const order = await startOrder([catchesAbort('payment'), throws], { options: HOLD, code });
    expect(await order.outcome()).toEqual({ status: 'stuck', refunds: [] });

    await order.markFailed();

    expect(await order.outcome()).toEqual({ status: 'failed', refunds: ['payment'] });
  });
});

describe('a cancellation refunds a late result without a rerun', () => {
  it.each([
    { name: 'has not read its signal', attempt: ignoresAbort('payment'), options: HOLD },
    { name: 'has neither read it nor onCancel', attempt: ignoresAbort('payment'), options: { onCancel: undefined } },
    { name: "has `onCancel: 'stop'`", attempt: catchesAbort('payment'), options: { onCancel: 'stop' } },
  ])('if the step $name', async ({ attempt, options }) => {
    const order = await startOrder([attempt, throws], { options });

    await order.act('cancel');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
    expect(order.attemptCount()).toBe(1);
  });

  it('and prefers it to the value of a later attempt that was aborted', async () => {
    const order = await startOrder([ignoresAbort('payment'), catchesAbort('no answer'), throws], { options: HOLD });
    expect(await order.outcome()).toEqual({ status: 'stuck', refunds: [] });

    await order.act('cancel');

    expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
    expect(order.attemptCount()).toBe(3);
  });
});

describe('a run that has refunded the result of a stalled attempt', () => {
  async function failedOrder() {
    const order = await startOrder([stalls('first'), declines, returns('second')]);
    expect(await order.outcome()).toEqual({ status: 'failed', refunds: ['first'] });
    return order;
  }

  it('pays again in a retry, without a second refund', async () => {
    const order = await failedOrder();

    await order.act('retry');

    expect(await order.outcome()).toEqual({ status: 'completed', refunds: ['first'] });
    expect(order.attemptCount()).toBe(3);
  });

  it('pays again in a fork, without a second refund', async () => {
    const order = await failedOrder();

    await order.fork();

    expect(await order.outcome('b')).toEqual({ status: 'completed', refunds: ['first'] });
    expect(order.attemptCount()).toBe(3);
  });
});

it('a retry after a termination does not take the value of an aborted attempt as the result', async () => {
  const order = await startOrder([catchesAbort('not paid'), throws, returns('payment')], { options: HOLD });
  await order.act('terminate');
  await order.act('retry');

  await order.act('cancel');

  expect(await order.outcome()).toEqual({ status: 'cancelled', refunds: ['payment'] });
});
