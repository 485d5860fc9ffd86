// The worker limits the damage of a call outside a step, and warns of a sleep without `await`.
import { days, hours, minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

type Run = (flow: ExtendedFlow) => Promise<unknown>;

const define = (run: Run, limits = {}) =>
  defineWorkflow({ name: 'order', version: 1, input: z.null(), run, ...limits });
const reserve: Run = (flow) => flow.step('reserve', () => 'reserved', { compensate: () => undefined });

async function start(run: Run, limits = {}) {
  const { logger, problems } = problemLog();
  const test = await testWorkflow(define(run, limits), { logger });
  onTestFinished(() => test.close());
  return { test, problems, handle: await test.start('order', { id: 'a', input: null }) };
}

async function startWithChargeOutsideStep(limits = {}) {
  const bank = { charges: 0 };
  const started = await start(async (flow) => {
    await reserve(flow);
    await new Promise(() => {
      bank.charges++;
    });
  }, limits);
  return { ...started, bank };
}

it('a call outside a step is repeated once after ten minutes, and not for signals or queries', async () => {
  const { test, bank, problems } = await startWithChargeOutsideStep();
  await test.advanceBy(minutes(9));
  await test.signal('order', 'a', 'note');
  expect(bank.charges).toBe(1);

  await test.advanceBy(minutes(1));
  expect(bank.charges).toBe(2);

  await test.signal('order', 'a', 'note');
  await expect(test.query('order', 'a', 'state')).rejects.toThrow('awaiting a non-flow promise');
  await test.advanceBy(days(2));
  expect(bank.charges).toBe(2);
  expect(problems()).toContain('until a worker starts or you resume it');
});

it.each(['resume', 'retryNow', 'cancel', 'restart'] as const)('each %s tries the blocked run once', async (command) => {
  const { test, bank } = await startWithChargeOutsideStep();
  await test.advanceBy(hours(1));

  for (const charges of [3, 4]) {
    await (command === 'restart' ? test.restart() : test.workflows[command]('order', 'a'));
    await test.advanceBy(days(1));
    await test.signal('order', 'a', 'note');
    expect(bank.charges).toBe(charges);
  }
});

it('corrected code continues the run, with the signals that arrived meanwhile', async () => {
  const { test } = await startWithChargeOutsideStep();
  await test.advanceBy(hours(1));
  await test.signal('order', 'a', 'note', 'kept');

  await test.restart(define((flow) => reserve(flow).then(() => flow.signal('note'))));

  expect(await test.result('order', 'a')).toBe('kept');
});

it('the end of the grace period compensates the blocked run', async () => {
  const { test, handle } = await startWithChargeOutsideStep({ timeoutMs: hours(2), graceMs: hours(1) });
  await test.advanceBy(hours(1));
  await test.signal('order', 'a', 'note');
  await test.advanceBy(hours(2));

  expect(await handle.describe()).toMatchObject({ status: 'cancelled', error: { code: 'WORKFLOW_TIMED_OUT' } });
  expect(test.steps).toEqual(['reserve', 'undo reserve']);
});

it('the timeout of the blocked run keeps counting, so the corrected run does not accept a late payment', async () => {
  const limits = { timeoutMs: minutes(5) };
  const { test } = await startWithChargeOutsideStep(limits);
  await test.advanceBy(minutes(20));
  await test.signal('order', 'a', 'paid');

  const corrected: Run = async (flow) => {
    await reserve(flow);
    await flow.signal('paid');
    await flow.step('ship', () => undefined);
  };
  await test.restart(define(corrected, limits));
  await test.advanceBy(minutes(1));

  expect((await test.workflows.handle('order', 'a').describe())?.status).toBe('cancelled');
  expect(test.steps).toEqual(['reserve', 'undo reserve']);
});

it('a termination ends the blocked run without repeating its call', async () => {
  const { test, handle, bank } = await startWithChargeOutsideStep();
  await test.advanceBy(hours(1));
  await handle.terminate();
  await test.settled();

  expect([(await handle.describe())?.status, bank.charges]).toEqual(['terminated', 2]);
});

it('a run that is blocked for another reason is tried every ten minutes', async () => {
  let tries = 0;
  const { test } = await start(() => Promise.reject(new TypeError(`try ${++tries}`)));
  await test.advanceBy(hours(1));

  expect(tries).toBe(7);
});

it.each([minutes(1), days(30)])('a sleep of %i ms that nobody awaited is named in a warning', async (ms) => {
  const { test, problems } = await start(async (flow) => {
    void flow.sleep('trial period', ms);
    await flow.sleep('rest', hours(1));
  });
  await test.result('order', 'a');

  expect(problems()).toMatch(/^workflow never awaited a sleep.*trial period.*$/);
});

it.each<[string, Run]>([
  ['is returned', (flow) => flow.sleep('rest', 5)],
  ['loses flow.race', (flow) => flow.race({ late: flow.sleep('rest', days(1)), done: reserve(flow) })],
  ['loses Promise.race', (flow) => Promise.race([flow.sleep('rest', days(1)), reserve(flow)])],
  ['has a callback', async (flow) => void flow.sleep('remind', days(1)).then(() => reserve(flow))],
  ['is the deadline of a scope', (flow) => flow.scope('book', () => reserve(flow), { timeoutMs: days(1) })],
  [
    'is awaited after its end',
    async (flow) => {
      const short = flow.sleep('short', minutes(1));
      await flow.sleep('long', hours(1));
      await short;
    },
  ],
])('there is no warning for a sleep that %s', async (_, run) => {
  const { test, problems } = await start(run);
  await test.restart();
  await test.result('order', 'a');

  expect(problems()).toBe('');
});
