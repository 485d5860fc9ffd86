// The messages that a step or compensation returns are recorded with its result, and then published.
import { days, fixedBackoff, hours, minutes, poison, seconds, success, topic, type Plugin } from 'pulsework';
import { rehearse, type PulseworkConfig } from 'pulsework/operations';
import { replayHistory, testWorkflow, workflowCrashes } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  stepResult,
  workflowTimeline,
  type ExtendedFlow,
  type ExtendedStep,
  type StepOptions,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import { buildWorkflowSpans } from '../../../src/tools/operations/workflows/spans.js';
import { running, startFleet } from '../../stories/support/story.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { charged, entriesOf, ledger, pay, refunded } from './ledger-kit.js';

type Code = (flow: ExtendedFlow, wait: (ms: number) => Promise<void>) => Promise<unknown>;

const passenger = defineWorkflow({
  name: 'passenger',
  version: 1,
  input: z.string(),
  run: (flow, id) => pay(flow, id),
});

type Settings = Pick<PulseworkConfig, 'plugins' | 'workflowCodec'> & Pick<WorkflowsOptions, 'redact'>;

async function startOrder(code: Code, { redact, ...config }: Settings = {}) {
  const wait = (ms: number) => new Promise<void>((resolve) => void fleet.clock.setTimer(ms, resolve));
  const orderOf = (run: Code) =>
    defineWorkflow({ name: 'order', version: 1, input: z.null(), publishes: [ledger], run: (flow) => run(flow, wait) });
  const releaseOf = (run: Code) => ({
    ...config,
    workflows: { ...running(orderOf(run), passenger).workflows, redact },
  });
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(releaseOf(code), { workers: 1, workflowStore });
  await fleet.workflows.start('order', { id: 'A', input: null });
  await fleet.advanceBy(seconds(1));
  const handle = () => fleet.workflows.handle('order', 'A');
  return {
    fleet,
    handle,
    storedText: async () => JSON.stringify(await workflowStore.read({ name: 'order', id: 'A' })),
    deploy: (run: Code) => fleet.deploy(releaseOf(run)),
    replay: async () => replayHistory(orderOf(code), await handle().history()),
    format: async () =>
      Math.max(...(await handle().history()).journal.map((each) => ('format' in each ? each.format! : 0))),
    after: async (ms: number = minutes(10)) => {
      await fleet.advanceBy(ms);
      return { status: (await handle().describe())?.status, entries: entriesOf(fleet) };
    },
  };
}

const payAndWait: Code = (flow) => pay(flow).then(() => flow.sleep('deliver', days(1)));

describe('a step that returns messages', () => {
  it('gives the code its value, and publishes in order with `flow.publish`', async () => {
    const { handle, after, format, replay } = await startOrder(async (flow) => {
      const payment = await flow.step('charge', (step) =>
        stepResult(step, 7, ledger.message('a'), ledger.message('b')),
      );
      await flow.publish(ledger, 'c');
      const noted = flow.step('note', () => (payment > 0 ? success(ledger.message('d')) : poison('no')));
      expectTypeOf(payment).toEqualTypeOf<number>();
      expectTypeOf(noted).resolves.toEqualTypeOf<undefined>();
      return noted.then((nothing) => [payment, nothing]);
    });

    expect(await after()).toEqual({ status: 'completed', entries: ['a', 'b', 'c', 'd'] });
    expect(await handle().result()).toEqual([7, undefined]);
    expect(await format()).toBe(8);
    await replay();
  });

  it('leaves a generic helper its result type', () => {
    const durable = <T>(flow: ExtendedFlow, work: () => Promise<T>): Promise<T> => flow.step('work', work);

    expectTypeOf(durable<Date>).returns.resolves.toEqualTypeOf<Date>();
  });

  it('leaves the run in format 7 if it returns none', async () => {
    const { after, format } = await startOrder(async (flow) => {
      await flow.step('first', () => success());
      await flow.step('second', (step) => stepResult(step, 1));
    });

    expect(await after()).toEqual({ status: 'completed', entries: [] });
    expect(await format()).toBe(7);
  });

  it('publishes for each item of a map, and for each compensation of a child', async () => {
    const { after } = await startOrder(async (flow) => {
      await flow.map('seat', ['s1', 's2'], (seat, step) => charged(step, seat), {
        compensate: refunded,
        concurrency: 1,
      });
      await flow.child(passenger, 'ann', { compensate: refunded });
      throw flow.failure('sold out');
    });

    expect(await after()).toEqual({
      status: 'failed',
      entries: ['charge s1', 'charge s2', 'charge ann', 'refund ann', 'refund s2', 'refund s1'],
    });
  });

  it('works in a class, under a strict test and with a stub', async () => {
    @Workflow('order', { version: 1, input: z.null(), publishes: [ledger] })
    class Order {
      async run(flow: ExtendedFlow) {
        await pay(flow);
        await flow.step('mail', () => poison('no address'));
      }
    }
    await using test = await testWorkflow(Order, { strict: true, steps: { charge: (step) => charged(step, 'stub') } });
    await test.start(Order, { id: 'A', input: null });

    await expect(test.result(Order, 'A')).rejects.toThrow('no address');
    expect(await test.published(ledger)).toEqual(['charge stub', 'refund stub']);
  });

  it('passes its messages through the plugins', async () => {
    const plugin: Plugin = {
      name: 'audit',
      aroundStep: async (_step, next) => await next(),
      onCreate: () => ({ tenant: 'acme' }),
    };
    const { fleet, after } = await startOrder((flow) => pay(flow), { plugins: [plugin] });
    await after();

    expect(fleet.published(ledger)).toMatchObject([{ payload: 'charge p1', properties: { tenant: 'acme' } }]);
  });

  it('passes a rehearsal, which publishes nothing', async () => {
    const { fleet, after } = await startOrder(payAndWait);

    const { findings } = await fleet.operate((config, transport) => rehearse(config, transport));

    expect(findings.filter(({ status }) => status === 'error' || status === 'unchecked')).toEqual([]);
    expect(await after()).toEqual({ status: 'running', entries: ['charge p1'] });
  });

  it('shows them in the timeline and among the spans', async () => {
    const { handle, after } = await startOrder(payAndWait);
    await handle().cancel();
    await after();
    const history = await handle().history();

    expect(workflowTimeline(history)).toMatch(
      /step "charge" +attempt 1 done after \S+( \S+)?\n.*step "charge" +1 message queued for persistent:\S+ledger\n/,
    );
    expect(buildWorkflowSpans(history).map(({ name }) => name)).toEqual(
      expect.arrayContaining(['charge queued 1 message', 'compensation of charge queued 1 message']),
    );
  });
});

describe('no stop separates the messages from the result', () => {
  const slowCharge = (flow: ExtendedFlow, wait: Parameters<Code>[1]) =>
    flow.step('charge', (step) => wait(seconds(20)).then(() => charged(step)), { compensate: refunded });

  it('a cancellation during the step', async () => {
    const { handle, after, replay } = await startOrder((flow, wait) =>
      slowCharge(flow, wait).then(() => pay(flow, 'p2')),
    );

    await handle().cancel();

    expect(await after()).toEqual({ status: 'cancelled', entries: ['charge p1', 'refund p1'] });
    await replay();
  });

  it('a cancellation after a lost answer', async () => {
    const { handle, after } = await startOrder((flow) =>
      flow.step('charge', (step) => (step.attempt < 4 ? Promise.reject(new Error('reset')) : charged(step)), {
        compensate: refunded,
      }),
    );

    await handle().cancel();

    expect(await after()).toEqual({ status: 'cancelled', entries: ['charge p1', 'refund p1'] });
  });

  it("a scope's timeout", async () => {
    const { after } = await startOrder((flow, wait) =>
      flow.scope('pay', () => slowCharge(flow, wait), { timeoutMs: seconds(5) }),
    );

    expect(await after()).toEqual({ status: 'failed', entries: ['charge p1', 'refund p1'] });
  });

  it('a pause during the step, and then a termination', async () => {
    const { fleet, handle, after } = await startOrder(slowCharge);
    await fleet.workflows.pause('order', 'A');
    await after(minutes(1));

    await handle().terminate();

    expect(await after()).toEqual({ status: 'terminated', entries: ['charge p1'] });
  });

  it('a crash or an outage at any call, which also changes no id', async () => {
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      run: (flow) => pay(flow).then(() => flow.step('ship', () => poison('sold out'))),
    });
    const scenario = () => ({ definitions: [order], events: [{ afterMs: 0, workflow: order, id: 'A', start: null }] });

    for await (const { run } of workflowCrashes(scenario)) {
      expect(run.violations).toEqual([]);
      expect(await run.messageIds('ledger'), JSON.stringify(run.cut)).toHaveLength(2);
    }
  });
});

describe('the messages of a result that arrives after its timeout', () => {
  type Attempt = (step: ExtendedStep) => ReturnType<typeof charged> | ReturnType<typeof poison>;

  /** The first attempt returns `late` two seconds after its timeout. */
  function lateOrder(second: Attempt, options: StepOptions<string> = {}): Code {
    return (flow, wait) =>
      flow.step(
        'charge',
        (step) => (step.attempt === 1 ? wait(seconds(12)).then(() => charged(step, 'late')) : second(step)),
        {
          timeoutMs: seconds(10),
          redelivery: { backoff: fixedBackoff(minutes(2)) },
          compensate: refunded,
          ...options,
        },
      );
  }

  it('give way to those of a later attempt', async () => {
    const { after } = await startOrder((flow, wait) =>
      lateOrder(charged)(flow, wait).then(() => Promise.reject(flow.failure('sold out'))),
    );

    expect(await after()).toEqual({ status: 'failed', entries: ['charge p1', 'refund p1'] });
  });

  it.each([
    { name: 'a later attempt is refused', code: lateOrder(() => poison('declined')) },
    { name: 'it was the last attempt', code: lateOrder(charged, { redelivery: { maxDeliveries: 1 } }) },
  ])('precede the refund if $name', async ({ code }) => {
    const { after, replay } = await startOrder(code);

    expect(await after()).toEqual({ status: 'failed', entries: ['charge late', 'refund late'] });
    await replay();
  });

  it('stay encoded in the store, and precede the refund after a restart and a cancellation', async () => {
    const { fleet, handle, after, format, storedText } = await startOrder(lateOrder(charged), {
      workflowCodec: testCodec(),
    });
    expect(await after(seconds(30))).toEqual({ status: 'running', entries: [] });
    expect(await format()).toBe(8);
    const payload = Buffer.from('"charge late"').toString('base64');
    expect(JSON.stringify(await handle().history())).toContain(payload);
    expect(await storedText()).not.toContain(payload);
    await fleet.restart();

    await handle().cancel();

    expect(await after()).toEqual({ status: 'cancelled', entries: ['charge late', 'refund late'] });
  });

  it('precede the refund if an operator marks the step as failed', async () => {
    const { fleet, after } = await startOrder((flow) =>
      flow.step(
        'charge',
        (step) =>
          new Promise<ReturnType<typeof charged>>((resolve) => {
            step.signal.addEventListener('abort', () => resolve(charged(step, 'aborted')));
          }),
        { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 }, compensate: refunded },
      ),
    );
    expect(await after()).toEqual({ status: 'stuck', entries: [] });

    await fleet.workflows.markFailed('order', 'A', 'charge');

    expect(await after()).toEqual({ status: 'failed', entries: ['charge aborted', 'refund aborted'] });
  });
});

describe('a message that cannot be sent', () => {
  const BAD_NAME = topic('no/such');

  it.each<{ name: string; result: (step: ExtendedStep) => unknown; says: string }>([
    { name: 'fails its schema', result: (step) => charged(step, 'x'.repeat(30)), says: 'does not match its schema' },
    { name: 'has an invalid topic', result: () => success(ledger.message('ok'), BAD_NAME.message(1)), says: 'no/such' },
    { name: 'is in an array', result: () => success([ledger.message('ok')] as never), says: 'not as an array' },
    { name: 'is the value', result: (step) => stepResult(step, ledger.message('ok')), says: 'the value before' },
  ])('blocks the run if it $name, and the corrected step has the same key', async ({ result, says }) => {
    const keys: string[] = [];
    const orderOf =
      (run: typeof result): Code =>
      async (flow) => {
        await pay(flow);
        await flow.step('ship', (step) => (keys.push(step.idempotencyKey), run(step)));
      };
    const { handle, after, deploy } = await startOrder(orderOf(result));
    expect(await after(hours(1))).toEqual({ status: 'blocked', entries: ['charge p1'] });
    expect((await handle().describe())?.error?.message).toContain(says);
    expect(keys).toHaveLength(1);

    await deploy(orderOf(() => success(ledger.message('shipped'))));

    expect(await after()).toEqual({ status: 'completed', entries: ['charge p1', 'shipped'] });
    expect(keys).toEqual([keys[0], keys[0]]);
  });

  it('is reported with redacted text', async () => {
    const cards = topic('cards', { payload: z.string().max(4, 'card 4242 is too long') });
    const { handle, after } = await startOrder(
      (flow) => flow.step('charge', () => success(cards.message('4242 4242'))),
      {
        redact: (text) => text.replaceAll('4242', '****'),
      },
    );
    await after();

    expect((await handle().describe())?.error?.message).toContain('card **** is too long');
  });

  it('blocks a compensation that returns it without `success()`', async () => {
    const { handle, after } = await startOrder(async (flow) => {
      await pay(flow, 'p1', { compensate: () => ledger.message('refund') });
      throw flow.failure('sold out');
    });

    expect(await after()).toEqual({ status: 'blocked', entries: ['charge p1'] });
    expect((await handle().describe())?.error?.message).toContain('must be passed to success()');
  });
});

describe('a retry or fork', () => {
  it('publishes nothing for a result that it keeps', async () => {
    const { handle, after } = await startOrder(payAndWait);
    await handle().terminate();
    await after();

    await handle().fork({ id: 'B', from: 'deliver' });
    await handle().retry({ from: 'deliver' });

    expect(await after(days(2))).toEqual({ status: 'completed', entries: ['charge p1'] });
  });

  it('publishes with new ids for a step that it runs again after a refund', async () => {
    const { fleet, handle, after } = await startOrder(payAndWait);
    await handle().cancel();
    await after();

    await handle().retry();

    expect(await after(days(2))).toEqual({ status: 'completed', entries: ['charge p1', 'refund p1', 'charge p1'] });
    expect(new Set(fleet.published(ledger).map(({ properties }) => properties['pulsework-message-id'])).size).toBe(3);
  });

  it('publishes for a step that the termination had left without a result', async () => {
    const { handle, after } = await startOrder((flow, wait) =>
      flow.step('charge', (step) => wait(seconds(20)).then(() => charged(step))),
    );
    await handle().terminate();
    expect(await after()).toEqual({ status: 'terminated', entries: [] });

    await handle().retry();

    expect(await after()).toEqual({ status: 'completed', entries: ['charge p1'] });
  });
});
