// A value reaches workflow code whole and transformed once, or the run blocks.
import { days, hours, minutes, poison, retryAfter, topic } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import {
  defineWorkflow,
  resolveOn,
  signalOn,
  startOn,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { startOrder, workflow } from '../sagas/saga-kit.js';
import { chargedOrder, expectKitToFail, type Ending } from './blocked-order.js';

describe('a member that a result has lost', () => {
  const REMEDY = 'are not stored; compute the value from the stored fields, or get it in a new step';

  class Check {
    score = 99;
    get isFraud(): boolean {
      return this.score > 80;
    }
    exceeds(limit: number): boolean {
      return this.score > limit;
    }
    toString(): string {
      return `score ${this.score}`;
    }
  }
  const check = (flow: ExtendedFlow) => flow.step('check', () => new Check());
  const shipping =
    (isFraud: (result: Check) => unknown): Ending =>
    async (flow, shop) => {
      try {
        if (isFraud(await check(flow)) !== true) await flow.step('ship', shop.call('ship'));
      } catch {
        await flow.step('invoice', shop.call('invoice'));
      }
    };

  it.each<[string, (result: Check) => unknown]>([
    ['a getter', (result) => result.isFraud],
    ['a method', (result) => result.exceeds(80)],
    ['toString', (result) => String(result) === 'score 99'],
  ])('blocks the run in spite of a catch block, until the code no longer reads %s', async (_, read) => {
    const order = await chargedOrder(shipping(read));
    await order.expectBlocked(REMEDY);
    await expectKitToFail(shipping(read), REMEDY);

    expect(await order.deploy(shipping(({ score }) => score > 80))).toBe('completed');
    expect(order.shop.effects).toEqual(['charge']);
  });

  it('blocks the run if it is a field of an array', async () => {
    const rows = () => Object.assign(['row'], { count: 1 });
    await expectKitToFail(async (flow) => (await flow.step('update', rows)).count, 'the code read "count"');
  });

  it('blocks the run if its result has more shapes than the history lists', async () => {
    const checks = () => Array.from({ length: 30 }, (_, at) => Object.assign(new Check(), { [`rule${at}`]: true }));
    await expectKitToFail(async (flow) => (await flow.step('check', checks)).at(-1)?.isFraud, REMEDY);
  });

  it('stops a step that reads it, and does not repeat the step while the run is blocked', async () => {
    const mailing =
      (read: (result: Check) => unknown): Ending =>
      async (flow, shop) => {
        const result = await check(flow);
        await flow.step('mail', (step) => {
          shop.call('draft')(step);
          shop.call(`mail ${String(read(result))}`)(step);
        });
      };
    const order = await chargedOrder(mailing(({ isFraud }) => isFraud));
    expect([await order.statusAfter(), order.shop.calls]).toEqual(['blocked', ['charge', 'draft']]);

    expect(await order.deploy(mailing(({ score }) => score > 80))).toBe('completed');
    expect(order.shop.calls.at(-1)).toBe('mail true');
  });

  it('stops the compensation of a step whose result came after its cancellation', async () => {
    const undone: unknown[] = [];
    const order = workflow('order', (flow) =>
      flow.step('check', ({ attempt }) => (attempt === 1 ? retryAfter(hours(1)) : new Check()), {
        compensate: ({ isFraud }) => void undone.push(isFraud),
      }),
    );
    const { handle, statusAfter } = await startOrder(order);
    await handle().cancel();

    expect([await statusAfter(), undone]).toEqual(['blocked', []]);
  });

  it('stays undefined in a turn that the run has finished', async () => {
    const order = (read: (result: Check) => unknown) =>
      workflow('order', async (flow) => {
        if (read(await check(flow)) === undefined) await flow.signal('close');
      });
    const { fleet, handle, statusAfter } = await startOrder(order(() => undefined));
    await fleet.deploy(running(order(({ isFraud }) => isFraud)));
    await handle().signal('close', true);

    expect(await statusAfter()).toBe('completed');
  });
});

describe('a signal without a payload', () => {
  const approving = (timeoutMs: number | undefined, after: () => unknown = () => undefined) =>
    workflow('order', async (flow) => {
      const approval = await flow.signal('approved', { timeoutMs, payload: z.void() } as never);
      await flow.step('settle', after);
      return String(approval);
    });

  it.each([
    { timeoutMs: days(3), isSent: true, result: 'null' },
    { timeoutMs: days(3), isSent: false, result: 'undefined' },
    { timeoutMs: undefined, isSent: true, result: 'undefined' },
  ])('gives $result with timeoutMs $timeoutMs (sent: $isSent)', async ({ timeoutMs, isSent, result }) => {
    const { handle, statusAfter } = await startOrder(approving(timeoutMs));
    if (isSent) await handle().signal('approved');
    await statusAfter(days(4));

    expect((await handle().describe())?.result).toBe(result);
    await replayHistory(approving(timeoutMs), await handle().history());
  });

  it('stays null in a retry', async () => {
    let isDown = true;
    const { handle, statusAfter } = await startOrder(approving(days(3), () => (isDown ? poison('no') : undefined)));
    await handle().signal('approved');
    expect(await statusAfter(minutes(1))).toBe('failed');
    isDown = false;
    await handle().retry();
    await statusAfter(minutes(1));

    expect((await handle().describe())?.result).toBe('null');
  });
});

describe('a transform from euros to cents', () => {
  const planSchema = () => z.object({ month: z.number(), amount: z.number().transform((euros) => euros * 100) });
  const Plan = planSchema();
  type Paid = z.output<typeof Plan>;
  const FIRST = { month: 1, amount: 5 };
  const REMEDY = 'has the field "amount", which would be transformed twice';
  const define = (name: string, run: (flow: ExtendedFlow, plan: Paid) => Promise<unknown>) =>
    defineWorkflow({ name, version: 1, input: Plan, run });
  const payment = define('payment', async (_, { amount }) => amount);
  type Pass = (flow: ExtendedFlow, plan: Paid) => Promise<unknown>;

  it.each<[string, Pass]>([
    ['continueAsNew', (flow, plan) => flow.continueAsNew({ ...plan, month: 2 })],
    ['a child', (flow, plan) => flow.child(payment, plan)],
  ])('blocks a run that passes cents to %s, until it passes euros', async (_, pass) => {
    const order = (divisor: number) =>
      define('order', async (flow, plan) =>
        plan.month === 2 ? plan.amount : pass(flow, { ...plan, amount: plan.amount / divisor }),
      );
    const fleet = await startFleet(running(order(1), payment), { workers: 1 });
    const handle = await fleet.workflows.start('order', { id: 'A', input: FIRST });
    await fleet.advanceBy(hours(1));
    expect(await handle.describe()).toMatchObject({
      status: 'blocked',
      error: { message: expect.stringContaining(REMEDY) as string },
    });

    await fleet.deploy(running(order(100), payment));
    await fleet.advanceBy(minutes(15));

    expect((await fleet.workflows.describe('order', 'A'))?.result).toBe(500);
  });

  it.each([
    { divisor: 100, expected: { status: 'completed', result: 10_000 } },
    { divisor: 1, expected: { status: 'blocked' } },
  ])('tells 100 euros from 1 euro in cents, if the code divides by $divisor', async ({ divisor, expected }) => {
    const order = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.array(Plan.shape.amount),
      run: async (flow, [first, ...rest]): Promise<unknown> =>
        rest.length === 0 ? first : flow.continueAsNew(rest.map((cents) => cents / divisor)),
    });
    const fleet = await startFleet(running(order), { workers: 1 });
    await fleet.workflows.start('order', { id: 'A', input: [7, 1, 100] });
    await fleet.advanceBy(minutes(1));

    expect(await fleet.workflows.describe('order', 'A')).toMatchObject(expected);
  });

  it('lets a child apply another transform to the same value', async () => {
    const input = z.number().transform((cents) => cents + 19);
    const tax = defineWorkflow({ name: 'tax', version: 1, input, run: async (_, cents) => cents });
    await using test = await testWorkflow([define('order', (flow, { amount }) => flow.child(tax, amount)), tax]);
    await test.start('order', { id: 'A', input: FIRST });

    expect(await test.result('order', 'A')).toBe(519);
  });

  const plans = topic('plans', { payload: planSchema() });
  const id = () => 'A';

  async function afterMessage(
    options: Partial<WorkflowOptions>,
    run: (flow: ExtendedFlow, input: never) => Promise<unknown>,
  ) {
    const order = defineWorkflow({ name: 'order', version: 1, input: z.unknown(), ...options, run: run as never });
    const fleet = await startFleet(running(order), { workers: 1 });
    if (options.input === undefined) await fleet.workflows.start('order', { id: 'A', input: null });
    await fleet.advanceBy(minutes(1));
    await fleet.publish(topic('plans'), FIRST);
    await fleet.advanceBy(hours(1));
    return { fleet, record: await fleet.workflows.describe('order', 'A') };
  }

  it('runs once if the topic of a trigger has the same schema', async () => {
    const triggers = [startOn(topic('plans', { payload: Plan }), { id })];
    const { record } = await afterMessage({ input: Plan, triggers }, async (_, plan) => plan);

    expect(record?.result).toEqual({ month: 1, amount: 500 });
  });

  const withFee = z.object({ month: z.number(), amount: z.number().transform((cents) => cents + 495) });

  it.each([
    { cause: "the schema of a trigger's topic has it too", trigger: startOn(plans, { id }) },
    {
      cause: "another transform of a trigger's topic has the same result",
      trigger: startOn(topic('plans', { payload: withFee }), { id }),
    },
    {
      cause: "a trigger's function passes on the cents",
      trigger: startOn(plans, { id, input: ({ payload }) => ({ ...payload }) }),
    },
  ])('starts no run if $cause', async ({ trigger }) => {
    const { fleet, record } = await afterMessage({ input: Plan, triggers: [trigger] }, async (_, plan) => plan);

    expect(record).toBeUndefined();
    expect(fleet.logs.map(({ fields }) => String(fields['error'] ?? fields['reason'])).join()).toContain(REMEDY);
  });

  it("runs once if a trigger's function converts back", async () => {
    const triggers = [startOn(plans, { id, input: ({ payload }) => ({ ...payload, amount: payload.amount / 100 }) })];
    const { record } = await afterMessage({ input: Plan, triggers }, async (_, plan) => plan);

    expect(record?.result).toEqual({ month: 1, amount: 500 });
  });

  it.each([
    {
      wait: 'signal',
      trigger: signalOn(plans, { id, signal: 'paid' }),
      receive: (flow: ExtendedFlow, payload?: typeof Plan) => flow.signal('paid', { payload: payload && plans.schema }),
    },
    {
      wait: 'callback',
      trigger: resolveOn(plans, { key: id, callback: 'paid' }),
      receive: async (flow: ExtendedFlow, payload?: typeof Plan) =>
        (await flow.callback('paid', { key: 'A', payload })).result,
    },
  ])('blocks a $wait whose schema repeats it, until that schema is removed', async ({ trigger, receive }) => {
    const { fleet, record } = await afterMessage({ triggers: [trigger] }, (flow) => receive(flow, Plan));
    expect(record).toMatchObject({ status: 'blocked', error: { message: expect.stringContaining(REMEDY) as string } });

    const fixed = { name: 'order', version: 1, input: z.unknown(), triggers: [trigger] };
    await fleet.deploy(running(defineWorkflow({ ...fixed, run: (flow) => receive(flow) })));
    await fleet.advanceBy(minutes(15));

    expect((await fleet.workflows.describe('order', 'A'))?.result).toEqual({ month: 1, amount: 500 });
  });
});
