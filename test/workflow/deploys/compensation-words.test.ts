// Runs of the last release meet code that has gained `'impossible'` or `'unnecessary'`, and the other way round.
import { hours, minutes, poison, seconds } from 'pulsework';
import type { ExtendedFlow, StepOptions } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';
import { Shop } from '../sagas/saga-kit.js';

type Compensate = StepOptions<string>['compensate'];

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

/** An order that charges, waits a minute, ships and waits for a signal. Only this release knows the words. */
async function openShop(before: Compensate, after: Compensate) {
  const shop = new Shop();
  const run = (compensate: Compensate) => async (flow: ExtendedFlow) => {
    await shop.book(flow, 'charge');
    await flow.sleep('cooling-off', minutes(1));
    await flow.step('ship', shop.call('ship'), { compensate });
    await flow.signal('delivered');
  };
  const { old, clock, addWorker, addClient } = await twoReleases(
    (release) => [
      release.defineWorkflow({
        name: 'order',
        version: 1,
        input: z.null(),
        run: run(release === current ? after : before),
      }),
    ],
    LAST_RELEASE,
  );
  const client = await addClient();
  let worker: Awaited<ReturnType<typeof addWorker>> | undefined;
  const statusAfter = async (waitMs: number, call?: Promise<unknown>) => {
    await Promise.all([call, clock.advanceBy(waitMs)]);
    return (await client.describe('order', 'A'))?.status;
  };
  return {
    shop,
    client,
    statusAfter,
    start: (waitMs: number) => statusAfter(waitMs, client.start('order', { id: 'A', input: null })),
    deploy: async (release: 'last' | 'current') => {
      await worker?.stop();
      worker = await addWorker(release === 'last' ? old : current);
    },
  };
}

it("a run that shipped before `'impossible'` was deployed asks before it refunds", async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(undefined, 'impossible');
  await deploy('last');
  await start(minutes(5));
  await deploy('current');

  expect(await statusAfter(minutes(1), client.cancel('order', 'A'))).toBe('stuck');
  expect(shop.effects).toEqual(['charge', 'ship']);
});

it("`'impossible'` does not answer a question of the last release", async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(undefined, 'impossible');
  shop.silent.add('ship');
  await deploy('last');
  expect(await start(minutes(15))).toBe('stuck');
  await deploy('current');

  const resuming = expect(client.resume('order', 'A')).rejects.toThrow('is still stuck');

  expect([await statusAfter(minutes(1), resuming), shop.effects]).toEqual(['stuck', ['charge', 'ship']]);
});

it("`'unnecessary'` answers a question of the last release", async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(undefined, 'unnecessary');
  shop.silent.add('ship');
  await deploy('last');
  await start(minutes(15));
  await deploy('current');

  expect(await statusAfter(minutes(1), client.resume('order', 'A'))).toBe('failed');
  expect(shop.effects).toEqual(['charge', 'ship', 'undo charge']);
});

it("`'unnecessary'` replaces an empty compensation that a run has already run", async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(() => undefined, 'unnecessary');
  shop.silent.add('undo charge');
  await deploy('last');
  await start(minutes(5));
  expect(await statusAfter(seconds(30), client.cancel('order', 'A'))).toBe('running');

  await deploy('current');
  shop.silent.clear();

  expect(await statusAfter(minutes(5))).toBe('cancelled');
});

it("`'impossible'` in place of a compensation that returns `poison()` does not refund a stuck run", async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(() => poison('has shipped'), 'impossible');
  await deploy('last');
  await start(minutes(5));
  expect(await statusAfter(seconds(30), client.cancel('order', 'A'))).toBe('stuck');
  await deploy('current');

  expect(await statusAfter(hours(2), client.resume('order', 'A'))).toBe('stuck');
  expect(shop.effects).toEqual(['charge', 'ship']);
});

it('the last release continues a run that has yet to reach its point of no return', async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(undefined, 'impossible');
  await deploy('current');
  await start(seconds(5));

  await deploy('last');

  expect(await statusAfter(seconds(30), client.cancel('order', 'A'))).toBe('cancelled');
  expect(shop.effects).toEqual(['charge', 'undo charge']);
});

it('the last release leaves a run alone that has shipped, and this release then finishes it', async () => {
  const { shop, client, start, deploy, statusAfter } = await openShop(undefined, 'impossible');
  await deploy('current');
  await start(minutes(5));
  await deploy('last');

  expect(await statusAfter(minutes(15), client.signal('order', 'A', 'delivered', null))).toBe('running');

  await deploy('current');
  expect([await statusAfter(minutes(15)), shop.calls]).toEqual(['completed', ['charge', 'ship']]);
});
