// An outcome has no effect in workflow code. A run that returns one in order to fail is blocked.
import { defer, dependencyDown, fatal, minutes, poison, retry, retryAfter, skip, success } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

const DUPLICATE = { code: '23505', message: 'duplicate key', details: 'Key (email)=(ann@example.com)' };

async function runAfterCharge(finish: (flow: ExtendedFlow) => unknown) {
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.step('charge', () => 'charged', { compensate: () => undefined });
      return finish(flow);
    },
  });
  const { logger, problems } = problemLog();
  const test = await testWorkflow(order, { logger });
  onTestFinished(() => test.close());
  const handle = await test.start(order, { id: 'a', input: null });
  await test.advanceBy(minutes(5));
  return { ...(await handle.describe()), history: await handle.history(), steps: test.steps, log: problems() };
}

const throwing = (value: unknown) => (): never => {
  throw value;
};

it.each([poison('no address'), retry(), retryAfter(1), defer(1), dependencyDown('bank'), fatal('no key')])(
  'a workflow that returns the outcome $kind is blocked without compensation',
  async (outcome) => {
    const { status, steps, log } = await runAfterCharge(() => outcome);

    expect(status).toBe('blocked');
    expect(steps).toEqual(['charge']);
    expect(log).toContain('throw flow.failure(reason)');
  },
);

const strictResult = new Proxy(
  { id: 'a' },
  {
    get: (target, key) => {
      if (key === Symbol.for('pulsework.outcome')) throw new Error('unknown field');
      return Reflect.get(target, key) as unknown;
    },
  },
);

it.each([
  { name: 'success()', result: success() },
  { name: 'skip()', result: skip('nothing to ship') },
  { name: 'its own object of the same shape', result: { kind: 'poison', failure: { reason: 'no address' } } },
  { name: 'a proxy that rejects unknown fields', result: strictResult },
])('a workflow that returns $name completes without a warning', async ({ result }) => {
  const { status, log } = await runAfterCharge(() => result);

  expect(status).toBe('completed');
  expect(log).toBe('');
});

it('a workflow that throws an outcome fails with the reason of the outcome, and compensates', async () => {
  const { status, error, steps } = await runAfterCharge(throwing(poison('no address')));

  expect(status).toBe('failed');
  expect(steps).toEqual(['charge', 'undo charge']);
  expect(error?.message).toMatch(/"poison" \(no address\).*flow\.failure/);
});

it('a workflow that throws a plain error object fails with its message and code', async () => {
  const { status, error } = await runAfterCharge(throwing(DUPLICATE));

  expect(status).toBe('failed');
  expect(error?.message).toContain('duplicate key (code 23505)');
});

it.each([
  { name: 'an outcome', thrown: poison('no address'), text: '(no address)' },
  { name: 'a plain error object', thrown: DUPLICATE, text: 'duplicate key (code 23505)' },
])('a step that throws $name is retried, and the history describes each attempt', async ({ thrown, text }) => {
  const { history, log } = await runAfterCharge((flow) =>
    flow.step('ship', throwing(thrown), { redelivery: { maxDeliveries: 2 } }),
  );
  const failures = history.journal.filter((entry) => entry.kind === 'attempt-failed' || entry.kind === 'failed');

  expect(failures.map(({ kind }) => kind)).toEqual(['attempt-failed', 'failed']);
  for (const { error } of failures) expect(error.message).toContain(text);
  expect(JSON.stringify(history) + log).not.toContain('ann@example.com');
});
