// "Outlast an outage" in docs/guides/workflows/workflow-steps.md, with Stripe's SDK and a server on loopback.
import { ConnectionFailure, ServiceOutage, hours, minutes, on, seconds, skip, success, type Clock } from 'pulsework';
import { testRuntime, type TestFleet } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { Stripe } from 'stripe';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { CARD_DECLINED, stripeAt } from '../../support/fixtures/stripe-client.js';
import { HttpService, errorOf, stoppedService } from '../../support/servers/http-service.js';
import { billing, orders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

type ChargeOptions = { readonly timeoutMs?: number; readonly onExhausted?: 'fail' };

/** Three workers with a checkout that reserves and then charges. */
async function openShop(
  charge: (idempotencyKey: string, clock: Clock) => Promise<unknown>,
  options: ChargeOptions = {},
) {
  const released: string[] = [];
  const checkout = defineWorkflow({
    name: 'checkout',
    version: 1,
    input: z.string(),
    outage: [{ dependency: 'stripe', errors: [ServiceOutage] }],
    async run(flow, id) {
      await flow.step('reserve', () => id, { compensate: () => void released.push(id) });
      await flow.step(
        'charge',
        async ({ idempotencyKey }) => {
          await charge(idempotencyKey, fleet.clock);
        },
        options,
      );
    },
  });
  const fleet: TestFleet = await startFleet(running(checkout));
  await fleet.workflows.start(checkout, { id: 'A-1', input: 'A-1' });
  /** Virtual time does not wait for sockets, so poll this. */
  const statusAfter = async (waitMs: number) => {
    await fleet.advanceBy(waitMs);
    return (await fleet.workflows.describe(checkout, 'A-1'))?.status;
  };
  return { fleet, released, statusAfter };
}

const chargeAt = (service: HttpService) => (idempotencyKey: string) =>
  stripeAt(service).paymentIntents.create({ amount: 100, currency: 'eur' }, { idempotencyKey });

it('a step charges once after its server was stopped for over 20 minutes', async () => {
  await using service = await stoppedService();
  service.responseBody = JSON.stringify({ id: 'pi_1' });
  let callCount = 0;
  const shop = await openShop((key) => {
    callCount += 1;
    return chargeAt(service)(key);
  });
  const startMs = shop.fleet.clock.now();

  const isOutageOver = async () => {
    const status = await shop.statusAfter(minutes(1));
    return status !== 'running' || (callCount > 5 && shop.fleet.clock.now() - startMs > minutes(20));
  };
  await expect.poll(isOutageOver).toBe(true);
  await service.listen();

  await expect.poll(() => shop.statusAfter(minutes(1))).not.toBe('running');
  expect(await shop.statusAfter(0)).toBe('completed');
  expect(service.bodies).toEqual(['amount=100&currency=eur']);
  expect(shop.released).toEqual([]);
});

it.each<[string, string, ChargeOptions, string[]]>([
  ['stuck', 'the default options', {}, []],
  ['failed', "onExhausted: 'fail'", { onExhausted: 'fail' }, ['A-1']],
])('a workflow whose step throws a decline is %s with %s', async (status, _, options, released) => {
  await using service = await HttpService.start();
  service.behaviour = 402;
  service.responseBody = CARD_DECLINED;
  const shop = await openShop(chargeAt(service), options);

  await expect.poll(() => shop.statusAfter(minutes(1))).toBe(status);
  expect(service.requestCount).toBe(10);
  expect(shop.released).toEqual(released);
});

it.each([
  { timeoutMs: seconds(40), status: 'running' },
  { timeoutMs: seconds(20), status: 'stuck' },
])(
  'a step with a timeout of $timeoutMs ms is $status if its client reports the outage after 30 s',
  async ({ timeoutMs, status }) => {
    const refusal = await errorOf(chargeAt(await stoppedService())('key'));
    const failLate = (_key: string, clock: Clock): Promise<never> =>
      new Promise((_resolve, reject) => void clock.setTimer(seconds(30), () => reject(refusal)));
    const shop = await openShop(failLate, { timeoutMs });

    expect(await shop.statusAfter(minutes(20))).toBe(status);
  },
);

it("a handler that skips a ConnectionFailure still waits for Stripe by the SDK's class", async () => {
  const refusal = await errorOf(chargeAt(await stoppedService())('key'));
  let isDown = true;
  await using kit = await testRuntime(
    billing(() => (isDown ? Promise.reject(refusal) : success()), {
      onError: [on(ConnectionFailure, () => skip("the customer's endpoint is gone"))],
      outage: [{ dependency: 'stripe', errors: [Stripe.errors.StripeConnectionError] }],
    }),
  );

  await kit.publish(orders, 'A');
  await kit.advanceBy(minutes(20));
  isDown = false;
  await kit.advanceBy(hours(1));

  expect(kit.outcomes().at(-1)?.outcome).toBe('success');
});
