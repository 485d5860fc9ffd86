// A stopped run refunds a remote charge that has begun, as in docs/guides/workflows/remote-steps.md.
import {
  defineHandler,
  dependencyDown,
  fixedBackoff,
  minutes,
  poison,
  seconds,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import {
  defineWorkflow,
  remoteStep,
  stepFailure,
  stepResult,
  workflowEvents,
  workflowTimeline,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { readFormatVersion } from '../../../src/core/formats/workflow-journal.js';
import { running, startFleet } from '../support/story.js';
import { awaitOutcomeOfEach } from '../../support/outcome-of-each.js';

const charges = topic<string>('charges');
const refunds = topic('refunds');
const publishes = [workflowEvents('order')];
const compensate = { topic: refunds, input: (key: unknown) => key };
const GRACE = { timeoutMs: seconds(30), graceMs: seconds(10) };

function charge(flow: ExtendedFlow, options: object = {}) {
  const redelivery = { maxDeliveries: 4, backoff: fixedBackoff(seconds(10)) };
  const request = { topic: charges, input: flow.id };
  return flow.step('charge', request, { timeoutMs: minutes(1), redelivery, compensate, ...options });
}

/** Such a charge is repeated only if its request has a receipt, and no operator is asked about it. */
function stoppingCharge(flow: ExtendedFlow, options: object = {}) {
  return charge(flow, { onCancel: 'stop', onExhausted: 'fail', ...options });
}

interface Shop {
  readonly run?: (flow: ExtendedFlow) => Promise<unknown>;
  readonly limits?: { readonly timeoutMs: number; readonly graceMs: number };
  readonly kind?: 'plain' | 'batch' | 'transactional';
  /** The service crashes after its first charge, unless this is set. */
  readonly firstReplyAfterMs?: number;
  readonly declines?: (attempt: number) => boolean;
  readonly bank?: { readonly isDown: boolean };
}

/** Starts an order, and lets the service begin its charge. */
async function shop({ run = stoppingCharge, limits, kind = 'plain', firstReplyAfterMs, declines, bank }: Shop = {}) {
  const attempts = [] as number[];
  const charged = new Set<string>();
  const refunded = [] as unknown[];
  const definition = defineWorkflow({ name: 'order', version: 1, input: z.null(), ...limits, run });
  const fleet = await startFleet(running(definition), { workers: 1 });
  const service = await fleet.startService((process) => {
    async function handle(delivery: Delivery<string>) {
      const { idempotencyKey, attempt } = remoteStep(delivery)!;
      if (bank?.isDown) return dependencyDown('bank');
      charged.add(idempotencyKey);
      if (attempts.push(attempt) === 1) {
        if (firstReplyAfterMs === undefined) await process.crash();
        else await process.sleep(firstReplyAfterMs);
      }
      return declines?.(attempt) ? stepFailure(delivery, 'declined') : stepResult(delivery, idempotencyKey);
    }
    const options = { name: 'payments', subscription: 'payments', source: charges, publishes };
    const payments =
      kind === 'batch'
        ? defineHandler({
            ...options,
            batch: { maxMessages: 10 },
            handle: (deliveries) => awaitOutcomeOfEach(deliveries, handle),
          })
        : defineHandler({ ...options, ...(kind === 'transactional' && { transactional: true }), handle });
    const refund = (delivery: Delivery) => (refunded.push(delivery.payload), stepResult(delivery, null));
    return { handlers: [payments, defineHandler({ ...options, name: 'refunds', source: refunds, handle: refund })] };
  });
  const order = await fleet.workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(5));
  const history = () => fleet.workflows.history('order', 'a');
  return {
    fleet,
    service,
    order,
    attempts,
    history,
    outcome: async () => [(await fleet.workflows.describe('order', 'a'))?.status, charged.size, refunded.length],
    format: async () => Math.max(...(await history()).journal.map((entry) => readFormatVersion(entry) ?? 0)),
    abandonedKeys: () =>
      fleet.logs
        .filter(({ message }) => message.includes('cannot compensate'))
        .map((log) => log.fields['idempotencyKey']),
    charged,
  };
}

describe.each([
  ['the default options', charge],
  ["onCancel: 'stop'", stoppingCharge],
])('a stopped run whose remote charge has begun, with %s', (_options, pay) => {
  it.each(['plain', 'batch', 'transactional'] as const)('refunds it after a %s handler has crashed', async (kind) => {
    const { fleet, service, order, outcome, abandonedKeys } = await shop({ run: pay, kind });
    await order.cancel();
    await fleet.advanceBy(minutes(4));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect([await outcome(), abandonedKeys()]).toEqual([['cancelled', 1, 1], []]);
  });

  it('refunds it after a late reply, a restart of the workers and a second cancellation', async () => {
    const { fleet, order, outcome } = await shop({ run: pay, firstReplyAfterMs: minutes(5) });
    await order.cancel();
    await fleet.advanceBy(seconds(180));
    await fleet.workers[0]!.restart();
    await fleet.workflows.cancel('order', 'a');
    await fleet.advanceBy(minutes(3));

    expect(await outcome()).toEqual(['cancelled', 1, 1]);
  });

  it.each<[string, string, NonNullable<Shop['run']>]>([
    ['its scope times out', 'failed', (flow) => flow.scope('pay', () => pay(flow), { timeoutMs: seconds(30) })],
    ['another branch fails', 'failed', (flow) => Promise.all([pay(flow), flow.step('label', () => poison('no'))])],
  ])('refunds it if %s', async (_, status, run) => {
    const { fleet, service, outcome } = await shop({ run });
    await fleet.advanceBy(minutes(4));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect(await outcome()).toEqual([status, 1, 1]);
  });

  it('keeps to the backoff of the step, and says what it waits for', async () => {
    const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(minutes(30)) };
    const { fleet, service, order, outcome, history } = await shop({ run: (flow) => pay(flow, { redelivery }) });
    await fleet.advanceBy(minutes(1));
    await order.cancel();
    await fleet.advanceBy(minutes(20));

    expect(workflowTimeline(await history())).toMatch(
      /waits for the reply to step "charge", to compensate it +until 31/,
    );
    await service.restart();
    await fleet.advanceBy(minutes(11));
    expect(await outcome()).toEqual(['cancelled', 1, 1]);
  });

  it.each([0, 10])('refunds it if a retry of the terminated run is cancelled after %i s', async (second) => {
    const { fleet, service, order, outcome } = await shop({ run: pay });
    await order.terminate();
    await fleet.advanceBy(minutes(5));
    await fleet.workflows.retry('order', 'a');
    if (second > 0) await fleet.advanceBy(seconds(second));
    await fleet.workflows.cancel('order', 'a');
    await fleet.advanceBy(minutes(3));
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect(await outcome()).toEqual(['cancelled', 1, 1]);
  });

  it('ends at terminate()', async () => {
    const { fleet, order, outcome } = await shop({ run: pay });
    await order.cancel();
    await fleet.advanceBy(minutes(3));
    await order.terminate();
    await fleet.advanceBy(seconds(1));

    expect(await outcome()).toEqual(['terminated', 1, 0]);
  });
});

describe('a stopped run whose remote charge has no result', () => {
  it.each([
    ['before', 0],
    ['after', 6],
  ])('names the key and is stuck until a resume, if it is cancelled %s the last attempt', async (_, minute) => {
    const { fleet, service, order, outcome, charged } = await shop({ run: charge });
    await fleet.advanceBy(minutes(minute));
    await order.cancel();
    await fleet.advanceBy(minutes(7));
    await service.restart();
    await fleet.advanceBy(minutes(10));
    expect(await outcome()).toEqual(['stuck', 1, 0]);
    expect((await order.describe())?.error?.message).toContain([...charged][0]);
    await order.resume();
    await fleet.advanceBy(minutes(1));

    expect(await outcome()).toEqual(['cancelled', 1, 1]);
  });

  it('is stuck after a failure reply to each request, and ends when the step is marked as failed', async () => {
    const { fleet, order, outcome, attempts } = await shop({ run: charge, firstReplyAfterMs: 0, declines: () => true });
    await order.cancel();
    await fleet.advanceBy(minutes(5));
    expect([await outcome(), attempts]).toEqual([
      ['stuck', 1, 0],
      [1, 2, 3, 4],
    ]);
    await fleet.workflows.markFailed('order', 'a', 'charge');
    await fleet.advanceBy(seconds(1));

    expect(await outcome()).toEqual(['cancelled', 1, 0]);
  });

  it('delivers the cancellation and runs a finally block once it has the result', async () => {
    const cleaned: string[] = [];
    async function run(flow: ExtendedFlow) {
      try {
        await charge(flow);
      } finally {
        await flow.step('clean up', () => cleaned.push(flow.id));
      }
    }
    const { fleet, service, order, outcome } = await shop({ run });
    await order.cancel();
    await fleet.advanceBy(seconds(130));
    expect([await outcome(), cleaned]).toEqual([['running', 1, 0], []]);
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect([await outcome(), cleaned]).toEqual([['cancelled', 1, 1], ['a']]);
  });

  it.each<[string, string, Shop]>([
    ['workflow', 'cancelled', { run: charge, limits: GRACE }],
    ['scope', 'failed', { run: (flow) => flow.scope('pay', () => charge(flow), GRACE) }],
  ])('outlasts the grace period of a %s, and refunds the charge', async (_, status, options) => {
    const { fleet, service, outcome, abandonedKeys } = await shop(options);
    await fleet.advanceBy(minutes(4));
    expect(await outcome()).toEqual(['running', 1, 0]);
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect([await outcome(), abandonedKeys()]).toEqual([[status, 1, 1], []]);
  });

  it('refunds it if the held step reruns on a cancellation', async () => {
    const options = { onExhausted: 'hold', onCancel: 'rerun' };
    const { fleet, service, order, outcome } = await shop({ run: (flow) => charge(flow, options) });
    await fleet.advanceBy(minutes(6));
    await order.cancel();
    await service.restart();
    await fleet.advanceBy(minutes(1));

    expect(await outcome()).toEqual(['cancelled', 1, 1]);
  });
});

describe("a stopped run whose remote charge has begun, and has onCancel: 'stop'", () => {
  it.each(['fail', 'hold'])('ends after the last attempt, and names the key (onExhausted: %s)', async (onExhausted) => {
    const { fleet, order, outcome, abandonedKeys, charged } = await shop({
      run: (f) => stoppingCharge(f, { onExhausted }),
    });
    await order.cancel();
    await fleet.advanceBy(minutes(6));
    expect(await outcome()).toEqual(['running', 1, 0]);
    await fleet.advanceBy(minutes(1));

    expect([await outcome(), abandonedKeys()]).toEqual([['cancelled', 1, 0], [...charged]]);
  });

  it('has named the key if the step was held before the cancellation', async () => {
    const { fleet, order, outcome, charged } = await shop({
      run: (flow) => stoppingCharge(flow, { onExhausted: 'hold' }),
    });
    await fleet.advanceBy(minutes(6));
    expect(await outcome()).toEqual(['stuck', 1, 0]);
    await order.cancel();
    await fleet.advanceBy(minutes(1));

    const loggedKeys = fleet.logs.flatMap(({ fields }) => fields['idempotencyKey'] ?? []);
    expect([await outcome(), loggedKeys]).toEqual([['cancelled', 1, 0], [...charged]]);
    expect(fleet.logs.flatMap(({ message }) => /onCancel: '\w+'/.exec(message) ?? [])).toEqual(["onCancel: 'stop'"]);
  });

  it.each([2, 4])('stops asking at a failure reply, and names the key (%i attempts)', async (maxDeliveries) => {
    const redelivery = { maxDeliveries, backoff: fixedBackoff(seconds(10)) };
    const options = { run: (flow: ExtendedFlow) => stoppingCharge(flow, { redelivery }), declines: () => true };
    const { fleet, service, order, outcome, abandonedKeys, charged } = await shop(options);
    await order.cancel();
    await fleet.advanceBy(seconds(130));
    await service.restart();
    await fleet.advanceBy(seconds(5));

    expect([await outcome(), abandonedKeys()]).toEqual([['cancelled', 1, 0], [...charged]]);
  });

  it('names the key if the cancellation arrives after the failure reply to a later request', async () => {
    const { fleet, service, order, outcome, abandonedKeys, charged } = await shop({ declines: () => true });
    await fleet.advanceBy(seconds(66));
    await service.restart();
    await fleet.advanceBy(seconds(2));
    await order.cancel();
    await fleet.advanceBy(seconds(1));

    expect([await outcome(), abandonedKeys()]).toEqual([['cancelled', 1, 0], [...charged]]);
  });

  it('ends after two and a half hours with three attempts of 30 minutes, if the service stays down', async () => {
    const options = { timeoutMs: minutes(30), redelivery: { maxDeliveries: 3 } };
    const { fleet, order, outcome, abandonedKeys, charged } = await shop({
      run: (flow) => stoppingCharge(flow, options),
    });
    await order.cancel();
    await fleet.advanceBy(minutes(151));

    expect([await outcome(), abandonedKeys()]).toEqual([['cancelled', 1, 0], [...charged]]);
  });

  it.each([
    ['a result', false, 1],
    ['the failure of the last attempt', true, 0],
  ])('delivers the cancellation and runs a finally block after %s', async (_, isDeclined, refundCount) => {
    const cleaned: string[] = [];
    const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(seconds(10)) };
    async function run(flow: ExtendedFlow) {
      try {
        await stoppingCharge(flow, { redelivery });
      } finally {
        await flow.step('clean up', () => cleaned.push(flow.id));
      }
    }
    const { fleet, service, order, outcome } = await shop({ run, declines: () => isDeclined });
    await order.cancel();
    await fleet.advanceBy(seconds(130));
    await service.restart();
    await fleet.advanceBy(seconds(5));

    expect([await outcome(), cleaned]).toEqual([['cancelled', 1, refundCount], ['a']]);
  });

  describe.each<[string, string, (graceMs: number) => Shop]>([
    ['workflow', 'cancelled', (graceMs) => ({ limits: { timeoutMs: seconds(30), graceMs } })],
    ['scope', 'failed', (graceMs) => ({ run: (flow) => boundedCharge(flow, graceMs) })],
    [
      'scope in a failed run',
      'failed',
      (graceMs) => ({ run: (flow) => Promise.all([boundedCharge(flow, graceMs), flow.step('x', () => poison('no'))]) }),
    ],
  ])('under the grace period of a %s', (_, status, bounded) => {
    it.each([
      [10, 120],
      [155, 185],
      [180, 210],
    ])('of %i s ends at second %i, and names the key', async (grace, end) => {
      const { fleet, outcome, abandonedKeys, charged } = await shop(bounded(seconds(grace)));
      await fleet.advanceBy(seconds(end - 7));
      expect(await outcome()).toEqual(['running', 1, 0]);
      await fleet.advanceBy(seconds(4));

      expect([await outcome(), abandonedKeys()]).toEqual([[status, 1, 0], [...charged]]);
    });

    it('leaves no request that the service executes after that period', async () => {
      const bank = { isDown: true };
      const { fleet, outcome } = await shop({ ...bounded(seconds(240)), bank, firstReplyAfterMs: 0 });
      await fleet.advanceBy(seconds(267));
      bank.isDown = false;
      await fleet.advanceBy(minutes(10));

      expect(await outcome()).toEqual([status, 0, 0]);
    });
  });
});

function boundedCharge(flow: ExtendedFlow, graceMs: number) {
  return flow.scope('pay', () => stoppingCharge(flow), { timeoutMs: seconds(30), graceMs });
}

describe("a stopped run that needs no further request, with onCancel: 'stop'", () => {
  it.each<[string, Shop, number]>([
    ['a result within two timeouts', { firstReplyAfterMs: seconds(110) }, 1],
    ['a result after the grace period', { firstReplyAfterMs: seconds(110), limits: { timeoutMs: 9e3, graceMs: 1 } }, 1],
    ['a late failure', { firstReplyAfterMs: seconds(110), declines: () => true }, 0],
    ['a failure in time', { firstReplyAfterMs: seconds(20), declines: () => true }, 0],
  ])('ends at %s, in the format of 1.9.0', async (_, options, refundCount) => {
    const { fleet, order, outcome, attempts, format, abandonedKeys } = await shop(options);
    await order.cancel();
    await fleet.advanceBy(seconds(106));

    expect([await outcome(), attempts, await format()]).toEqual([['cancelled', 1, refundCount], [1], 7]);
    expect(abandonedKeys()).toEqual([]);
  });

  it.each([20, 65])('ends after two timeouts if only a request that failed at second %i had begun', async (second) => {
    const { fleet, service, order, outcome } = await shop({ firstReplyAfterMs: seconds(second), declines: () => true });
    await fleet.advanceBy(seconds(second - 3));
    await service.stop();
    await fleet.advanceBy(seconds(10));
    await order.cancel();
    await fleet.advanceBy(minutes(2));

    expect(await outcome()).toEqual(['cancelled', 1, 0]);
  });

  it('ends after two timeouts as the retry of a run whose only request had failed', async () => {
    const { fleet, service, order, outcome } = await shop({ firstReplyAfterMs: 0, declines: () => true });
    await service.stop();
    await order.terminate();
    await fleet.advanceBy(seconds(1));
    await fleet.workflows.retry('order', 'a');
    await fleet.workflows.cancel('order', 'a');
    await fleet.advanceBy(seconds(121));

    expect(await outcome()).toEqual(['cancelled', 1, 0]);
  });

  it('ends after two timeouts if only an observer has seen the request', async () => {
    const definition = defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      run: (f: ExtendedFlow) => stoppingCharge(f),
    });
    const observers = [{ name: 'audit' }, { name: 'metrics', publishes: [] }].map((options) =>
      defineHandler({ ...options, subscription: options.name, source: charges, handle: () => success() }),
    );
    const fleet = await startFleet({ ...running(definition), handlers: observers }, { workers: 1 });
    const order = await fleet.workflows.start('order', { id: 'a', input: null });
    await fleet.advanceBy(seconds(5));
    await order.cancel();
    await fleet.advanceBy(minutes(2));

    expect((await order.describe())?.status).toBe('cancelled');
  });
});
