// Runs an order whose code has a mistake, and then deploys its fix.
import { hours, minutes } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import type { ExtendedFlow, WorkflowsOptions } from 'pulsework/workflow';
import { expect } from 'vitest';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';

export type Ending = (flow: ExtendedFlow, shop: Shop) => Promise<unknown>;
type Definitions = WorkflowsOptions['definitions'];

const orderWith = (ending: Ending, shop: Shop) =>
  workflow('order', async (flow) => {
    await shop.book(flow, 'charge');
    return ending(flow, shop);
  });

/** Starts an order that is charged, with a refund as its compensation, and then runs `ending`. */
export async function chargedOrder(ending: Ending, ...others: Definitions) {
  const shop = new Shop();
  const started = await startOrder(orderWith(ending, shop), ...others);
  return {
    ...started,
    shop,
    /** Returns the status of the run. Its history must replay on the fix, unless the run is still blocked. */
    async deploy(fix: Ending, ...fixedOthers: Definitions) {
      const order = orderWith(fix, shop);
      await started.fleet.deploy(running(order, ...(fixedOthers.length > 0 ? fixedOthers : others)));
      const status = await started.statusAfter(hours(1));
      if (status !== 'blocked') await replayHistory(order, await started.handle().history());
      return status;
    },
    /** Blocked retries and a restart change nothing. */
    async expectBlocked(remedy: string) {
      await started.statusAfter(minutes(25));
      await started.fleet.restart();
      expect(await started.statusAfter(minutes(25))).toBe('blocked');
      expect(await started.question()).toContain(remedy);
      expect(shop.effects).not.toContain('undo charge');
    },
  };
}

export async function expectKitToFail(ending: Ending, remedy: string, ...others: Definitions): Promise<void> {
  await using test = await testWorkflow([orderWith(ending, new Shop()), ...others]);
  await test.start('order', { id: 'A', input: null });
  await expect(test.result('order', 'A')).rejects.toThrow(remedy);
}
