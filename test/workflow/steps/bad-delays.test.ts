// A delay that a step computes from a response can be negative or NaN. That costs at most one attempt.
import {
  defer,
  defineHandler,
  dependencyDown,
  hours,
  retry,
  retryAfter,
  skip,
  topic,
  type Delivery,
  type Outcome,
} from 'pulsework';
import { memoryOutbox, testFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  stepFailure,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { play, resume } from '../../support/workflow/timed-run.js';

const BAD_DELAYS: Readonly<Record<string, () => Outcome>> = {
  'retryAfter(-5)': () => retryAfter(-5),
  'retryAfter(NaN)': () => retryAfter(NaN),
  'retryAfter(Infinity)': () => retryAfter(Infinity),
  'defer(-5)': () => defer(-5),
  'defer(NaN)': () => defer(NaN),
  'defer() with an invalid Date': () => defer(new Date(NaN)),
  'dependencyDown() with an infinite delay': () => dependencyDown('bank', { retryAfterMs: Infinity }),
  'retry() with a backoff of -5': () => retry('busy', { backoff: () => -5 }),
  'retry() with a backoff of NaN': () => retry('busy', { backoff: () => NaN }),
};
const TWO_ATTEMPTS = { redelivery: { maxDeliveries: 2 } };

/** Returns the outcome from the first calls, and then a result. */
function failing(outcome: () => Outcome, times = 1): { readonly run: () => unknown; readonly calls: () => number } {
  let calls = 0;
  const run = (): unknown => {
    calls += 1;
    return calls <= times ? outcome() : 'done';
  };
  return { run, calls: () => calls };
}

describe.each(Object.entries(BAD_DELAYS))('a step that returns %s', (_, outcome) => {
  it('runs again, and the run completes without a refund', async () => {
    const ship = failing(outcome);
    const { endingAt, notes, logged } = await play(async (flow, { note }) => {
      await flow.step('charge', () => 'paid', { compensate: () => note('refund') });
      await flow.step('ship', ship.run, TWO_ATTEMPTS);
    });

    expect(await endingAt(1)).toBe('completed in minute 0');
    expect(ship.calls()).toBe(2);
    expect(notes).toEqual([]);
    expect(logged('workflow step failed')).toMatchObject([{ attempt: 1, reason: expect.stringContaining('got ') }]);
  });

  it('is held once its attempts are used up, and can be resumed', async () => {
    const ship = failing(outcome, 2);
    const run = await play({
      onStepExhausted: 'hold',
      run: async (flow, { note }) => {
        await flow.step('charge', () => 'paid', { compensate: () => note('refund') });
        await flow.step('ship', ship.run, TWO_ATTEMPTS);
      },
    });

    expect(await run.endingAt(1)).toBe('stuck');
    expect(ship.calls()).toBe(2);
    await resume(run);
    expect(await run.endingAt(2)).toBe('completed in minute 1');
    expect(run.notes).toEqual([]);
  });
});

it.each<[string, (flow: ExtendedFlow, run: () => unknown) => Promise<unknown>]>([
  ['an item of a map', (flow, run) => flow.map('pack', ['a'], run)],
  ['a transactional step', (flow, run) => flow.step('debit', run, { effects: memoryOutbox().effects() })],
  ['a cleanup step', (flow, run) => flow.step('release', run, { onCancel: 'finish' })],
  [
    'a compensation',
    (flow, run) =>
      flow
        .scope('order', async () => {
          await flow.step('charge', () => 'paid', { compensate: run });
          throw flow.failure('out of stock');
        })
        .catch(() => undefined),
  ],
])('%s runs again after a negative delay', async (_, code) => {
  const step = failing(() => retryAfter(-5));
  const { endingAt } = await play((flow) => code(flow, step.run));

  expect(await endingAt(1)).toBe('completed in minute 0');
  expect(step.calls()).toBe(2);
});

it('a step runs again after its plugin has returned a negative delay', async () => {
  const step = failing(() => {
    throw new Error('rate limit');
  });
  const { endingAt } = await play(
    (flow) => flow.step('ship', step.run),
    {},
    { plugins: [{ name: 'limits', aroundStep: (_step, next) => next().catch(() => retryAfter(-5)) }] },
  );

  expect(await endingAt(1)).toBe('completed in minute 0');
});

it.each<[string, () => number]>([
  ['returns NaN', () => NaN],
  [
    'throws',
    () => {
      throw new Error('no table of delays');
    },
  ],
])("a step uses the default backoff if its policy's backoff %s", async (_, backoff) => {
  const step = failing(() => retry('the bank is busy'));
  const { endingAt, logged } = await play((flow) => flow.step('ship', step.run, { redelivery: { backoff } }));

  expect(await endingAt(1)).toBe('completed in minute 0');
  expect(logged('workflow step failed')).toMatchObject([
    { reason: expect.stringMatching(/^the bank is busy; the default backoff is used, because .*backoff/) },
  ]);
});

it.each([-5, NaN])('a step uses no attempt for dependencyDown() with a retryAfterMs of %d', async (retryAfterMs) => {
  const step = failing(() => dependencyDown('bank', { retryAfterMs }), 3);
  const { endingAt } = await play((flow) => flow.step('ship', step.run, { redelivery: { maxDeliveries: 1 } }));

  expect(await endingAt(1)).toBe('completed in minute 0');
});

it('a step that returns an outcome for handlers still fails at once', async () => {
  const step = failing(() => skip('irrelevant'));
  const { endingAt } = await play((flow) => flow.step('ship', step.run));

  expect(await endingAt(1)).toBe('failed in minute 0');
  expect(step.calls()).toBe(1);
});

describe.each([-5, NaN, Infinity])('stepFailure() with a delay of %d', (delayMs) => {
  /** The handler has three attempts for each of the step's two. It answers with the result after its failures. */
  async function startOrder(failures: number, fail: (delivery: Delivery) => Outcome) {
    const charges = topic<string>('charges');
    let calls = 0;
    const service = defineHandler({
      name: 'charge',
      source: charges,
      subscription: 'payments',
      publishes: [workflowEvents('order')],
      redelivery: { maxDeliveries: 3 },
      handle: (delivery) => {
        calls += 1;
        return calls > failures ? stepResult(delivery, 'paid') : fail(delivery);
      },
    });
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      onStepExhausted: 'hold',
      run: (flow) => flow.step('charge', { topic: charges, input: 'A-1' }, TWO_ATTEMPTS),
    });
    const fleet = await testFleet(
      { handlers: [service], workflows: { store: memoryWorkflowStore(), definitions: [order] } },
      { workers: 1 },
    );
    onTestFinished(() => fleet.close());
    const handle = await fleet.workflows.start(order, { id: 'A-1', input: null });
    await fleet.advanceBy(hours(1));
    return { fleet, handle, calls: () => calls, deadLetters: () => fleet.deadLetters(charges) };
  }

  const failWithDelay = (delivery: Delivery) => stepFailure(delivery, 'rate limit', { retry: delayMs });

  it("throws, and so uses the handler's attempts", async () => {
    const { handle } = await startOrder(2, failWithDelay);

    expect(await handle.describe()).toMatchObject({ status: 'completed' });
  });

  it("names the invalid delay in the dead letter after the handler's last attempt", async () => {
    const { handle, deadLetters } = await startOrder(3, failWithDelay);

    expect(await handle.describe()).toMatchObject({ status: 'stuck' });
    expect(deadLetters()).toHaveLength(1);
    expect(JSON.stringify(deadLetters())).toContain('must be true, false or milliseconds');
  });

  it("lets a catch block choose another delay, also in the handler's last retry", async () => {
    const { fleet, handle, calls } = await startOrder(3, (delivery) => {
      if (delivery.attempt < 3) throw new Error('connection reset');
      try {
        return failWithDelay(delivery);
      } catch {
        return stepFailure(delivery, 'rate limit', { retry: hours(2) });
      }
    });
    expect(calls()).toBe(3);

    await fleet.advanceBy(hours(2));

    expect(await handle.describe()).toMatchObject({ status: 'completed' });
  });
});
