// docs/guides/workflows/workflow-versioning.md: a retry brings back a run of an earlier release, and a rollback brings back its code.
import { minutes, poison, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

describe('a failed run from before a patch', () => {
  async function failAndDeploy(...lists: ('current' | 'retired')[]) {
    const shop = { hasCourier: false, charges: 0 };
    const release = (list?: 'current' | 'retired') => () =>
      running(
        defineWorkflow({
          name: 'order',
          version: 1,
          input: z.null(),
          patches: list && { [list]: ['check'] },
          async run(flow) {
            if (list === 'retired' || (list === 'current' && flow.patched('check'))) {
              await flow.step('check', () => true);
            }
            await flow.step('charge', () => ++shop.charges);
            await flow.step('ship', () => shop.hasCourier || poison('no courier'));
          },
        }),
      );
    const fleet = await startFleet(release());
    const order = await fleet.workflows.start('order', { id: 'A-1', input: null });
    await fleet.advanceBy(minutes(1));
    for (const list of lists) await fleet.deploy(release(list));
    shop.hasCourier = true;
    async function retry(id = order.id) {
      await fleet.workflows.retry('order', id);
      await fleet.advanceBy(minutes(1));
      return [(await fleet.workflows.describe('order', id))?.status, shop.charges];
    }
    return { fleet, release, retry };
  }

  it('can be retried while the patch is kept', async () => {
    const { retry } = await failAndDeploy('current');

    expect(await retry()).toEqual(['completed', 1]);
  });

  it('blocks in a retry after the retirement, and completes once the patch is back and it is retried again', async () => {
    const { fleet, release, retry } = await failAndDeploy('current', 'retired');
    expect(await retry()).toEqual(['blocked', 1]);

    await fleet.workflows.terminate('order', 'A-1');
    await fleet.deploy(release('current'));

    expect(await retry()).toEqual(['completed', 1]);
  });

  it.each(['retry', 'fork'])('whose %s has blocked completes after the remedy that its error gives', async (action) => {
    const { fleet, release, retry } = await failAndDeploy('current', 'retired');
    const id = action === 'fork' ? 'A-2' : 'A-1';
    const original = fleet.workflows.handle('order', 'A-1');
    await (action === 'fork' ? original.fork({ id }) : original.retry());
    await fleet.deploy(release('current'));
    await fleet.advanceBy(minutes(11));

    const { status, error } = (await fleet.workflows.describe('order', id))!;
    expect(status).toBe('blocked');
    expect(error?.message).toContain(
      'if that patch was retired, deploy it again, then terminate the workflow and retry it',
    );
    await fleet.workflows.terminate('order', id);
    expect(await retry(id)).toEqual(['completed', 1]);
  });
});

const Order = z.object({ id: z.string() });
const OrderWithCurrency = Order.extend({ currency: z.string().default('EUR') });

it.each([
  ['reads the field keeps it', OrderWithCurrency, 'JPY'],
  ['does not read the field drops it, although the field came with a version', Order, 'none'],
])("a trigger's rollback to a release that %s", async (_, earlierInput, currencyAfterRollback) => {
  const charged: string[] = [];
  const charge = (version: number, input: z.ZodType<{ id: string; currency?: string }>) =>
    defineWorkflow({
      name: 'charge',
      version,
      input,
      triggers: [startOn(topic('orders', { payload: input }), { id: ({ payload }) => payload.id })],
      run: (flow, order) => flow.step('charge', () => void charged.push(order.currency ?? 'none')),
    });
  async function chargeInYen(fleet: TestFleet, prefix: string) {
    for (const id of ids(prefix, 3)) await fleet.publish('orders', { id, currency: 'JPY' });
    await fleet.advanceBy(minutes(5));
    return charged.splice(0);
  }
  const earlier = () => running(charge(1, earlierInput));
  const fleet = await startFleet(earlier);
  await fleet.deploy(() => running(charge(1, earlierInput), charge(2, OrderWithCurrency)));
  expect(await chargeInYen(fleet, 'before')).toEqual(['JPY', 'JPY', 'JPY']);

  await fleet.deploy(earlier);
  await fleet.advanceBy(minutes(5));

  expect(await chargeInYen(fleet, 'after')).toEqual(Array.from({ length: 3 }, () => currencyAfterRollback));
});
