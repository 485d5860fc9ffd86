// A retry restarts a child, and fails in the same turn.
import { hours, poison, seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';

/** The first run fails at "ship" while its child waits. The retry runs `check` beside the child. */
async function failedOrder(check: (flow: ExtendedFlow) => Promise<void>, compensate?: () => void) {
  const ledger: string[] = [];
  const test = await testWorkflow([
    define('order', (flow) =>
      Promise.all([
        flow.run === 1 ? undefined : check(flow),
        flow.child('part', null, { id: 'P', ...(compensate && { compensate }) }),
        flow.step('ship', async () => {
          if (flow.run > 1) return 'shipped';
          await new Promise<void>((resolve) => void test.clock.setTimer(seconds(5), resolve));
          return poison('no stock');
        }),
      ]),
    ),
    define('part', async (flow) => {
      await flow.step('charge', () => void ledger.push('charge'), { compensate: () => void ledger.push('refund') });
      await flow.signal('packed');
    }),
  ]);
  onTestFinished(() => test.close());
  await test.start('order', { id: 'A', input: null });
  async function retry() {
    await test.advanceBy(hours(1));
    await test.retry('order', 'A');
    await test.advanceBy(hours(1));
    return [(await test.describe('order', 'A'))?.status, (await test.describe('part', 'P'))?.status];
  }
  return { test, ledger, retry };
}

describe.each([
  { name: 'without compensate', compensate: undefined },
  { name: 'with compensate', compensate: () => undefined },
])('a child $name', ({ compensate }) => {
  const fail = (flow: ExtendedFlow) => Promise.reject(flow.failure('the offer has ended'));

  it('is cancelled by a retry that fails in its first turn', async () => {
    const { ledger, retry } = await failedOrder(fail, compensate);

    expect(await retry()).toEqual(['failed', 'cancelled']);
    expect(ledger).toEqual(['charge', 'refund', 'charge', 'refund']);
  });

  it('is refunded by such a retry after it was terminated', async () => {
    const { test, ledger, retry } = await failedOrder(fail, compensate);
    await test.workflows.terminate('part', 'P');
    if (compensate !== undefined) {
      // A saga asks about its terminated child.
      await test.advanceBy(seconds(10));
      await test.workflows.terminate('order', 'A');
    }

    expect(await retry()).toEqual(['failed', 'cancelled']);
    expect(ledger).toEqual(['charge', 'refund']);
  });

  it('goes on with a retry that does not fail', async () => {
    const { ledger, retry } = await failedOrder(async () => undefined, compensate);

    expect(await retry()).toEqual(['running', 'running']);
    expect(ledger).toEqual(['charge', 'refund', 'charge']);
  });
});
