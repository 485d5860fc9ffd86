// A live workflow adopts the recipe of docs/guides/workflows/payments.md while its payments are in flight.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { stayDown } from '../support/events.js';
import { loadCheckout } from './paying-shop.js';
import { ids, running, startFleet } from '../support/story.js';
import { PRICE, UnreliableBank } from './unreliable-bank.js';

const Checkout = loadCheckout();
const checkout = { name: 'checkout', input: z.object({ id: z.string(), cents: z.number() }) };

async function startOldRelease({ storesReference }: { storesReference: boolean }) {
  const fleet = await startFleet({ handlers: [] });
  const bank = new UnreliableBank(fleet.clock);
  const oldVersion = ({ looksFirst }: { looksFirst: boolean }) =>
    defineWorkflow({
      ...checkout,
      version: 1,
      async run(flow, { id, cents }) {
        await flow.step(
          'charge',
          async ({ idempotencyKey }) =>
            (looksFirst ? await bank.call('findUnrefunded', id) : undefined) ??
            bank.call('charge', storesReference ? id : `unlisted ${id}`, cents, idempotencyKey),
          {
            compensate: async (paymentId, { idempotencyKey }) =>
              (looksFirst && (await bank.call('isRefunded', paymentId))) ||
              bank.call('refund', paymentId, idempotencyKey),
            onExhausted: 'hold',
            onCancel: 'rerun',
          },
        );
        await flow.step('ship', () => undefined);
      },
    });
  const newVersion = defineWorkflow({
    ...checkout,
    version: 2,
    run: (flow, order) => new Checkout(bank.payments).run(flow, order),
  });
  const releases = {
    old: running(oldVersion({ looksFirst: false })),
    recommended: running(oldVersion({ looksFirst: true }), newVersion),
    changedInPlace: { ...running(Checkout), resolve: () => new Checkout(bank.payments) },
  };
  await fleet.deploy(releases.old);

  const placed: string[] = [];
  async function place(prefix: string, count = 6) {
    for (const [at, id] of ids(prefix, count).entries()) {
      await fleet.worker(1 + (at % 3)).workflows.start('checkout', { id, input: { id, cents: PRICE } });
      placed.push(id);
    }
    await fleet.advanceBy(seconds(1));
  }
  /** The distinct statuses and balances. */
  async function outcomes() {
    await fleet.advanceBy(minutes(30));
    const found = new Set<string>();
    for (const id of placed) {
      const balance = bank.books.balanceOf(id) + bank.books.balanceOf(`unlisted ${id}`);
      found.add(`${(await fleet.workflows.describe('checkout', id))?.status} ${balance}`);
    }
    return [...found];
  }
  return { fleet, bank, releases, place, outcomes };
}

const IN_FLIGHT = [
  { name: 'requests on their way', storesReference: true, faults: { requestMs: minutes(3) } },
  { name: 'unanswered payments without a reference', storesReference: false, faults: { answerMs: minutes(3) } },
];

it.each(IN_FLIGHT)(
  'a new version pays once through a partial deploy, a rollback and a deploy, with $name',
  async (story) => {
    const { fleet, bank, releases, place, outcomes } = await startOldRelease(story);
    bank.faults = story.faults;

    await place('before');
    await fleet.deploy(releases.recommended, { workers: 2 });
    await place('mixed');
    await fleet.deploy(releases.old);
    await place('rolled-back');
    await fleet.deploy(releases.recommended);
    await place('after');

    expect(await outcomes()).toEqual([`completed ${PRICE}`]);
  },
);

it.each(IN_FLIGHT)('a key that changes within a version pays twice, with $name', async (story) => {
  const { fleet, bank, releases, place, outcomes } = await startOldRelease(story);
  bank.faults = story.faults;

  await place('before');
  await fleet.deploy(releases.changedInPlace);

  expect(await outcomes()).toContain(`completed ${2 * PRICE}`);
});

it.each([
  { release: 'old', reference: 'stored', action: 'resume', expected: `completed ${2 * PRICE}` },
  { release: 'recommended', reference: 'stored', action: 'resume', expected: `completed ${PRICE}` },
  { release: 'recommended', reference: 'stored', action: 'cancel', expected: 'cancelled 0' },
  { release: 'recommended', reference: 'missing', action: 'cancel', expected: `cancelled ${PRICE}` },
  { release: 'recommended', reference: 'added', action: 'cancel', expected: 'cancelled 0' },
  { release: 'recommended', reference: 'added', action: 'resume', expected: `completed ${PRICE}` },
] as const)(
  'an old run that was held for a weekend is $expected after $action in the $release release, with its reference $reference',
  async ({ release, reference, action, expected }) => {
    const { fleet, bank, releases, place, outcomes } = await startOldRelease({
      storesReference: reference === 'stored',
    });
    bank.faults = { failsAfter: 'charge' };
    await place('held', 1);
    await fleet.advanceBy(minutes(90));
    expect(await outcomes()).toEqual([`stuck ${PRICE}`]);
    await stayDown(fleet, hours(60));
    bank.recover();
    if (reference === 'added') bank.books.payments[0]!.reference = 'held-001';

    await fleet.deploy(releases[release]);
    await fleet.workflows[action]('checkout', 'held-001');

    expect(await outcomes()).toEqual([expected]);
  },
);
