// A step with `compensate` goes on until it has a result, or waits for an operator.
import { days, defer, minutes, poison, seconds } from 'pulsework';
import type { ExtendedFlow, ExtendedStep, StepOptions } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { Shop, startOrder, workflow } from './saga-kit.js';

const aborted = ({ signal }: ExtendedStep) => new Promise((resolve) => signal.addEventListener('abort', resolve));

function silentShop(service: string): Shop {
  const shop = new Shop();
  shop.silent.add(service);
  return shop;
}

describe('a stop between two attempts', () => {
  const failLater = (flow: ExtendedFlow) =>
    flow.sleep('check', seconds(10)).then(() => flow.step('stock', () => poison('sold out')));

  it.each([
    { stop: 'a cancellation', end: 'cancelled', cancels: true },
    { stop: 'the timeout', end: 'cancelled', options: { timeoutMs: seconds(10), graceMs: seconds(1) } },
    {
      stop: "a scope's deadline",
      end: 'failed',
      around: (flow: ExtendedFlow, charge: () => Promise<unknown>) =>
        flow.scope('pay', charge, { timeoutMs: seconds(10) }),
    },
    {
      stop: "another branch's failure",
      end: 'failed',
      around: (flow: ExtendedFlow, charge: () => Promise<unknown>) => flow.all([charge(), failLater(flow)]),
    },
  ])('$stop waits for the result, and undoes it', async ({ end, cancels, options, around }) => {
    const shop = silentShop('charge');
    const run = (flow: ExtendedFlow) => {
      const charge = () => shop.book(flow, 'charge');
      return around?.(flow, charge) ?? charge();
    };
    const { handle, statusAfter, format, replay } = await startOrder(workflow('order', run, options));
    if (cancels) await handle().cancel();
    expect(await statusAfter(minutes(1))).toBe('running');

    shop.silent.clear();

    expect(await statusAfter()).toBe(end);
    expect(shop.effects).toEqual(['charge', 'undo charge']);
    expect(await format()).toBe(8);
    await replay();
  });

  it('the step rejects with the cancellation, so the cleanup behind it runs', async () => {
    const shop = silentShop('charge');
    const { handle, statusAfter } = await startOrder(
      workflow('order', (flow) => withCleanup(shop.book(flow, 'charge'), () => flow.step('tell', shop.call('tell')))),
    );
    await handle().cancel();
    shop.silent.clear();

    expect(await statusAfter()).toBe('cancelled');
    expect(shop.effects).toEqual(['charge', 'undo charge', 'tell']);
  });

  it('a step that defers is asked at once, and cannot defer for ever', async () => {
    const shop = new Shop();
    const order = workflow('order', (flow) => flow.step('reserve', () => defer(days(3)), shop.undo('reserve')));
    const { handle, statusAfter } = await startOrder(order);

    await handle().cancel();

    expect(await statusAfter()).toBe('stuck');
  });

  it("`onCancel: 'stop'` drops the step", async () => {
    const shop = silentShop('charge');
    const { handle, statusAfter, format } = await startOrder(
      workflow('order', (flow) =>
        flow.step('charge', shop.call('charge'), { ...shop.undo('charge'), onCancel: 'stop' }),
      ),
    );

    await handle().cancel();

    expect(await statusAfter(seconds(5))).toBe('cancelled');
    expect(await format()).toBe(7);
  });
});

describe('a stop during an attempt', () => {
  function hangingOrder(shop: Shop, given: StepOptions<unknown>) {
    const undone: unknown[] = [];
    const charge = async (step: ExtendedStep) => {
      shop.call('charge')(step);
      return step.attempt > 1 ? 'paid' : aborted(step).then(() => 'aborted');
    };
    const options = { compensate: (done: unknown) => void undone.push(done), ...given };
    return { undone, order: workflow('order', (flow) => flow.step('charge', charge, options)) };
  }

  it.each([{}, { onCancel: 'rerun' }] as const)(
    'aborts it after a minute, and takes its value for no result: %j',
    async (options) => {
      const shop = new Shop();
      const { order, undone } = hangingOrder(shop, options);
      const { handle, statusAfter } = await startOrder(order);
      await handle().cancel();

      expect(await statusAfter(seconds(55))).toBe('running');
      expect(shop.callsOf('charge')).toBe(1);
      expect(await statusAfter(seconds(15))).toBe('cancelled');
      expect(undone).toEqual(['paid']);
    },
  );

  it('gives no attempt beyond `maxDeliveries`, and leaves the aborted value to the operator', async () => {
    const shop = new Shop();
    const { order, undone } = hangingOrder(shop, { redelivery: { maxDeliveries: 1 } });
    const { fleet, handle, statusAfter, question } = await startOrder(order);
    await handle().cancel();

    expect(await statusAfter()).toBe('stuck');
    expect(shop.callsOf('charge')).toBe(1);
    expect(await question()).toContain('An attempt has returned a value after its abort');

    await fleet.workflows.markFailed(order, 'A', 'charge');
    expect(await statusAfter(seconds(5))).toBe('cancelled');
    expect(undone).toEqual(['aborted']);
  });
});

describe('lost answers', () => {
  async function heldOrder() {
    const shop = silentShop('charge');
    const order = workflow('order', async (flow) => {
      await shop.book(flow, 'reserve');
      await shop.book(flow, 'charge');
    });
    const started = await startOrder(order);
    expect(await started.statusAfter(minutes(60))).toBe('running');
    expect(await started.statusAfter(minutes(15))).toBe('stuck');
    return { shop, ...started };
  }

  it('hold the run after about an hour, with the question in its error and the key in its log', async () => {
    const { shop, fleet, question, format } = await heldOrder();

    const text =
      `Did step "charge" have its effect? Ask its provider about the idempotency key ${shop.keyOf('charge')}. ` +
      'Try again: run "pulsework workflows retry order A". The step then runs again with the same key. ' +
      'It had no effect: run "pulsework workflows mark-failed order A 1". ' +
      'The step then fails, and the saga undoes the earlier steps.';
    expect(shop.callsOf('charge')).toBe(16);
    expect(await question()).toBe(`connection reset. ${text}`);
    expect(JSON.stringify(fleet.logs)).toContain(`"idempotencyKey":"${shop.keyOf('charge')}"`);
    expect(await format()).toBe(7);
  });

  it('a cancellation does not call the provider again, but a resume does', async () => {
    const { shop, handle, statusAfter } = await heldOrder();
    shop.silent.clear();

    await handle().cancel();
    expect(await statusAfter()).toBe('stuck');
    expect(shop.callsOf('charge')).toBe(16);

    await handle().resume();
    expect(await statusAfter(seconds(5))).toBe('cancelled');
    expect(shop.effects).toEqual(['reserve', 'charge', 'undo charge', 'undo reserve']);
  });

  it('`markFailed` fails the step once, and the saga continues', async () => {
    const { shop, fleet, handle, statusAfter, replay } = await heldOrder();
    await expect(fleet.workflows.markDone('order', 'A', 'charge')).rejects.toThrow('is held at "charge"');

    await fleet.workflows.markFailed('order', 'A', 'charge');

    expect(await statusAfter(seconds(5))).toBe('failed');
    expect(shop.effects).toEqual(['reserve', 'charge', 'undo reserve']);
    expect(await handle().timeline()).toMatch(/step "charge" +marked as failed by hand/);
    await expect(fleet.workflows.markFailed('order', 'A', 'charge')).rejects.toThrow('already has "charge" marked');
    await replay();
  });

  it('`markFailed` takes all held items of a map at once', async () => {
    const shop = silentShop('seat');
    const { fleet, statusAfter, question } = await startOrder(
      workflow('order', (flow) => flow.map('seat', [1, 2, 3], (_, step) => shop.call('seat')(step), shop.undo('seat'))),
    );
    expect(await statusAfter()).toBe('stuck');
    expect(await question()).toContain('The run waits at 3 steps');
    await expect(fleet.workflows.markFailed('order', 'A', 'seat')).rejects.toThrow('pass a number');

    await fleet.workflows.markFailed('order', 'A', { all: true });

    expect(await statusAfter(seconds(5))).toBe('failed');
  });

  it("`onExhausted: 'fail'` fails the step after ten attempts", async () => {
    const shop = silentShop('charge');
    const { statusAfter } = await startOrder(
      workflow('order', (flow) => shop.book(flow, 'charge'), { onStepExhausted: 'fail' }),
    );

    expect(await statusAfter(minutes(10))).toBe('failed');
    expect(shop.callsOf('charge')).toBe(10);
  });

  it('a compensation has 16 attempts too', async () => {
    const shop = silentShop('undo charge');
    const { statusAfter, question } = await startOrder(
      workflow('order', async (flow) => {
        await shop.book(flow, 'charge');
        throw flow.failure('sold out');
      }),
    );

    expect(await statusAfter()).toBe('stuck');
    expect(shop.callsOf('undo charge')).toBe(16);
    expect(await question()).toContain(`about the idempotency key ${shop.keyOf('undo charge')}`);
  });
});
